<?php
// Uses Symfony Lock, on a Redis server or on database 1 of a gateway. The first unexpected result ends the program.
// Argument: the URL.
require '/usr/share/php/Symfony/Component/Lock/autoload.php';

use Symfony\Component\Lock\Key;
use Symfony\Component\Lock\Lock;
use Symfony\Component\Lock\Store\RedisStore;

require __DIR__ . '/connect.php';

$store = new RedisStore($redis);
$mine = new Lock(new Key('php:job'), $store, 30.0);
$other = new Lock(new Key('php:job'), $store, 30.0);
want($mine->acquire(), true);
want($mine->acquire(), true); // again
want($mine->isAcquired(), true);
want($other->acquire(), false);
$mine->refresh(60.0);
$mine->refresh(5.0);
want($mine->isAcquired(), true);
$mine->release();
want($mine->isAcquired(), false);
want($other->acquire(), true);
$other->release();
echo "as expected\n";
