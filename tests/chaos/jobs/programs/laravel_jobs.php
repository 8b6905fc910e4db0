<?php
// Plain, scheduled, retried and chained jobs beside the guide's, and their producer; see ../application.py.
use Illuminate\Support\Facades\Artisan;
use Illuminate\Support\Facades\Bus;

function note($job, $event)
{
    file_put_contents('journal', sprintf("%.3f %s %s\n", microtime(true), $job, $event), FILE_APPEND);
}

class Work implements Illuminate\Contracts\Queue\ShouldQueue
{
    use Illuminate\Bus\Queueable;

    public function __construct(public string $name, public string $kind) {}

    public function handle()
    {
        usleep(20000);
        if (file_exists('stall')) {
            note($this->name, 'stalled');
            sleep(3600);
        }
        if ($this->kind == 'retried' && ! file_exists("failed/$this->name")) {
            touch("failed/$this->name");
            note($this->name, 'failed as planned');
            throw new Exception('as planned');
        }
        note($this->name, $this->kind == 'chained' ? 'ran a task before its last one' : 'done');
    }
}

Artisan::command('produce', function () {
    $kinds = explode(',', getenv('KINDS'));
    $number = 0;
    while ($line = fgets(STDIN)) {
        for ($left = (int) $line; $left > 0; $number++) {
            $work = new Work("job-$number", $kinds[$number % count($kinds)]);
            try {
                Bus::dispatch(match ($work->kind) {
                    'scheduled' => $work->delay(1),
                    'chained' => $work->chain([new Work($work->name, 'plain')]),
                    default => $work,
                });
                note($work->name, 'acknowledged');
                $left--;
            } catch (Exception $error) {
                printf("%.3f %s was not acknowledged: %s\n", microtime(true), $work->name, $error->getMessage());
                report($error);
                usleep(200000);
            }
        }
    }
});
