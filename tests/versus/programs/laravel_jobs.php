<?php
// The protocol of applications.py, for Laravel's queue. A client is a process. It adds a job, takes the oldest and deletes it.

require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';

[$port, $clients, $total] = array_map('intval', array_slice($argv, 2));

function connect(int $port): Illuminate\Queue\RedisQueue
{
    $container = new Illuminate\Container\Container();
    $redis = new Illuminate\Redis\RedisManager($container, 'phpredis', ['default' => ['host' => '127.0.0.1', 'port' => $port]]);
    $queue = new Illuminate\Queue\RedisQueue($redis);
    $queue->setContainer($container);
    return $queue;
}

// Reads ranges of numbers from the parent. Answers with the latency of each unit, and the number of the job that it has taken.
function client($parent, Illuminate\Queue\RedisQueue $queue, int $step): never
{
    while ([$first, $end] = json_decode(fgets($parent))) {
        $units = [];
        for ($number = $first; $number < $end; $number += $step) {
            $begun_ns = hrtime(true);
            $queue->push('Mail', ['number' => $number, 'text' => str_repeat('x', 650)]);
            $job = $queue->pop();
            $job->delete();
            $units[] = [intdiv(hrtime(true) - $begun_ns, 1000), $job->payload()['data']['number']];
        }
        fwrite($parent, json_encode($units) . "\n");
    }
    exit;
}

function run(array $children, int $first, int $end): array
{
    foreach ($children as $at => $child) fwrite($child, json_encode([$first + $at, $end]) . "\n");
    return array_merge(...array_map(fn ($child) => json_decode(fgets($child)), $children));
}

for ($children = []; count($children) < $clients; fclose($parent)) {
    [$children[], $parent] = stream_socket_pair(STREAM_PF_UNIX, STREAM_SOCK_STREAM, 0);
    if (pcntl_fork() === 0) client($parent, connect($port), $clients);
}
for ($taken = []; $range = fscanf(STDIN, '%d %d'); array_push($taken, ...array_column($units, 1))) {
    $units = run($children, ...$range);
    echo implode(' ', array_column($units, 0)), "\n";
}
sort($taken);
exit($taken === range(0, $total - 1) && connect($port)->size() === 0 ? 0 : 1);
