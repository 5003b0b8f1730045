<?php
// Uses the locks of Laravel's cache, on a Redis server or on database 1 of a gateway. The first unexpected result ends the program.
// Argument: the URL.
require '/usr/share/php/Illuminate/Cache/autoload.php';
require '/usr/share/php/Illuminate/Redis/autoload.php';

use Illuminate\Cache\PhpRedisLock;
use Illuminate\Redis\Connections\PhpRedisConnection;

require __DIR__ . '/connect.php';

$connection = new PhpRedisConnection($redis);
$mine = new PhpRedisLock($connection, 'laravel:job', 30);
$other = new PhpRedisLock($connection, 'laravel:job', 30);
want($mine->get(), true);
want($other->get(), false);
want($other->release(), false);
want($mine->release(), true);
want($other->get(fn () => 'done'), 'done');
want($mine->get(), true);
$other->forceRelease();
want($other->get(), true);
want($other->release(), true);
echo "as expected\n";
