<?php
// Locks with Symfony Lock. See README.md.
require 'Symfony/Component/Lock/autoload.php';
require __DIR__ . '/../connect.php';
require __DIR__ . '/steps.php';

use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

$factory = new LockFactory(new RedisStore($redis, 20));
serve([
    'acquire' => function () use ($factory, &$lock) {
        $lock = $factory->createLock('job', 20);
        return $lock->acquire();
    },
    'extend' => function () use (&$lock) {
        return $lock->refresh() === null;
    },
    'release' => function () use (&$lock) {
        return $lock->release() === null;
    },
]);
