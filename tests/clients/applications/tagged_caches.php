<?php
// A cache with tags in database 1. Usage: php tagged_caches.php symfony|laravel
// A job caches a page of 20 KiB. See ../application.py for the input and the output.
use Illuminate\Cache\{RedisStore, Repository};
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

const PRICES = 20;
const INVALIDATED_EVERY = 1200; // jobs, whose pages are more than the smallest cache holds
const DAY_S = 86400;

function check(bool $holds, string $what): void
{
    if (!$holds) {
        throw new Exception($what);
    }
}

// The adapter writes the set of a tag only when an item gets that tag, and gives it no TTL. So the
// sets of the prices are the oldest keys of all.
function symfony(string $host, int $port): Closure
{
    require 'Symfony/Component/Cache/autoload.php';
    $cache = new RedisTagAwareAdapter(RedisTagAwareAdapter::createConnection("redis://$host:$port/1"));
    $save = function (string $key, string $value, string $tag) use ($cache) {
        $item = $cache->getItem($key)->set($value)->tag($tag)->expiresAfter(DAY_S);
        check($cache->save($item), "$key is not saved");
    };
    return function (int $number) use ($cache, $save) {
        $save("page$number", random_bytes(20 * 1024), 'pages' . $number % 50);
        $save('price' . $number % PRICES, "old $number", 'product' . $number % PRICES);
        if (($number + 1) % INVALIDATED_EVERY == 0) {
            foreach (range(0, PRICES - 1) as $it) {
                check($cache->getItem("price$it")->isHit(), "price$it is missing");
                check($cache->invalidateTags(["product$it"]), "product$it is not invalidated");
                check(!$cache->getItem("price$it")->isHit(), "price$it is served, but invalid");
            }
        }
    };
}

// Each user has a tag, whose keys have no TTL.
function laravel(string $host, int $port): Closure
{
    require 'Illuminate/autoload.php';
    $connections = ['default' => ['host' => $host, 'port' => $port, 'database' => 1]];
    $cache = new Repository(new RedisStore(new RedisManager(null, 'phpredis', $connections)));
    return function (int $number) use ($cache) {
        $page = random_bytes(20 * 1024);
        check($cache->tags(["user-$number"])->put('profile', $page, DAY_S), 'a page is not saved');
        check($cache->tags(["user-$number"])->get('profile') === $page, 'a new page is missing');
    };
}

[$host, $port] = explode(':', explode(',', getenv('NODES'))[0]);
$job = $argv[1]($host, (int) $port);
while ($line = fgets(STDIN)) {
    $numbers = json_decode($line);
    array_map($job, $numbers);
    echo json_encode(array_map(fn ($it) => $it * $it, $numbers)), "\n";
}
