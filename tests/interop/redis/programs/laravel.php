<?php
// Drives Laravel's cache lock, from Debian's packages: see ../README.md.

require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\RedisStore;
use Illuminate\Redis\RedisManager;

$redis = new RedisManager(null, 'phpredis', ['default' => ['url' => getenv('REDIS_URL')]]);
$cache = new RedisStore($redis);
$locks = [];
while ($line = fgets(STDIN)) {
    [$action, $holder, $key, $leaseMs] = explode(' ', trim($line));
    if ($action === 'acquire') {
        $locks[$holder] = $cache->lock($key, intdiv((int) $leaseMs, 1000));
    }
    echo json_encode($action === 'acquire' ? $locks[$holder]->get() : $locks[$holder]->release()), "\n";
}
