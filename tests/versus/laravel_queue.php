<?php
// Uses Laravel's Redis queue as Debian ships it. usage: php laravel_queue.php PORT push|work COUNT

require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';

[, $port, $task, $count] = $argv;
$container = new Illuminate\Container\Container();
$servers = ['default' => ['host' => '127.0.0.1', 'port' => (int) $port]];
$queue = new Illuminate\Queue\RedisQueue(new Illuminate\Redis\RedisManager($container, 'phpredis', $servers), 'default', null, 90);
$queue->setContainer($container);

for ($done = 0; $done < (int) $count; $done++) {
    // A worker adds a job for each that it takes, so the queue keeps its length.
    $queue->push('Mail', str_repeat('x', 650));
    if ($task === 'work') {
        $queue->pop()->delete();
    }
}
echo $queue->size(), "\n";
