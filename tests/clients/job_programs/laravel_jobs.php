<?php
// Laravel; see ../job_libraries.py.
$kernel = require __DIR__.'/bootstrap.php';
config([
    'database.redis' => ['client' => 'phpredis', 'options' => ['prefix' => 'shop-'], 'default' => ['url' => getenv('URL')]],
    'queue.default' => 'redis',
    'queue.connections.redis' => ['driver' => 'redis', 'queue' => 'mail', 'retry_after' => 3600, 'block_for' => 1],
]);

class Work implements Illuminate\Contracts\Queue\ShouldQueue
{
    public function __construct(public string $name, public int $tries) {}

    public function handle(): void
    {
        file_put_contents('journal', "$this->name began\n", FILE_APPEND);
        sleep(str_starts_with($this->name, 'hanging') ? 3600 : 0);
        if (str_starts_with($this->name, 'doomed') || file_exists('failing')) {
            throw new RuntimeException('as planned');
        }
        file_put_contents('journal', "$this->name done\n", FILE_APPEND);
    }
}

$jobs = array_slice($argv, 1);
if ($jobs === ['--work']) {
    exit($kernel->call('queue:work', ['--timeout' => 0, '--sleep' => 0, '--backoff' => 5]));
}
$queue = app('queue')->connection();
foreach ($jobs as $name) {
    $job = new Work($name, str_starts_with($name, 'doomed') ? 1 : 10000);
    str_starts_with($name, 'later') ? $queue->later(3600, $job) : $queue->push($job);
}
if (!$jobs) {
    echo json_encode(['unfinished' => $queue->size()]);
}
