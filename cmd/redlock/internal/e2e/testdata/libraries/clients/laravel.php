<?php
// Locks with Laravel's cache. See README.md. The second argument is a checkout, "igbinary", or missing.
$variant = $argv[2] ?? '';
if (is_dir($variant)) {
    spl_autoload_register(function ($class) use ($variant) {
        $path = strtr($class, '\\', '/') . '.php';
        // Some classes of the namespace Illuminate\Support are in packages of their own.
        foreach (['Support', 'Collections', 'Conditionable', 'Macroable', 'Reflection'] as $package) {
            $file = "$variant/src/" . str_replace('Illuminate/Support/', "Illuminate/$package/", $path);
            if (is_file($file)) {
                return require $file;
            }
        }
    });
    foreach (glob("$variant/src/Illuminate/{Collections,Support}/{functions,helpers}.php", GLOB_BRACE) as $file) {
        require $file;
    }
} else {
    require 'Illuminate/Cache/autoload.php';
    require 'Illuminate/Redis/autoload.php';
}
require __DIR__ . '/steps.php';

use Illuminate\Cache\RedisStore;
use Illuminate\Redis\RedisManager;

$options = $variant === 'igbinary' ? ['serializer' => Redis::SERIALIZER_IGBINARY] : [];
$store = new RedisStore(new RedisManager(null, 'phpredis', ['options' => $options, 'locks' => ['url' => $argv[1]]]));
$store->setLockConnection('locks'); // what the setting lock_connection does
$lock = $store->lock('job', 20);
// Before refresh was added, a holder could only check that it still has the lock.
$extend = new ReflectionMethod($lock, method_exists($lock, 'refresh') ? 'refresh' : 'isOwnedByCurrentProcess');
serve(['acquire' => $lock->get(...), 'extend' => fn () => $extend->invoke($lock), 'release' => $lock->release(...)]);
