<?php
// Boots the application in this directory, in Laravel 8 and later, and returns its console kernel.
use Illuminate\Contracts;
use Illuminate\Foundation;

require getenv('AUTOLOAD');

$app = new Foundation\Application(__DIR__);
$app->singleton(Contracts\Console\Kernel::class, Foundation\Console\Kernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);
$kernel = $app->make(Contracts\Console\Kernel::class);
$kernel->bootstrap();
config([
    'cache' => ['default' => 'array', 'stores' => ['array' => ['driver' => 'array']]],
    'logging' => ['default' => 'errors', 'channels' => ['errors' => ['driver' => 'errorlog']]],
    'queue.failed' => ['driver' => 'null'],
]);
foreach (glob(__DIR__.'/{app/*,routes}/*.php', GLOB_BRACE) as $file) {
    require_once $file;
}
if (class_exists(App\Providers\AppServiceProvider::class)) {
    $app->register(App\Providers\AppServiceProvider::class);
}

return $kernel;
