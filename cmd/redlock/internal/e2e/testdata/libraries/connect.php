<?php
// Connects a program to the URL in its argument: $redis.

function want($got, $expected)
{
    if ($got !== $expected) {
        exit('got ' . var_export($got, true) . ', want ' . var_export($expected, true) . "\n" . (new Exception)->getTraceAsString());
    }
}

$url = parse_url($argv[1]) + ['path' => '/0'];
$redis = new Redis;
$redis->connect($url['host'], $url['port']);
want($redis->select((int) substr($url['path'], 1)), true);
