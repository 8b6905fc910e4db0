"""Laravel in the runs of job libraries."""

from tests.chaos.jobs.library import Library, backdate
from tests.clients import laravel

_RESERVED = "queues:default:reserved"

LIBRARY = Library(
    guide="laravel",
    install=laravel.install,
    edits={"// routes/console.php": "// routes/console.php\nrequire 'laravel_jobs.php';"},
    producer="php artisan produce",
    kinds=("plain", "scheduled", "retried", "chained"),
    errors=r"ERROR: .*RedisException",
    waiting=("queues:default", "queues:default:delayed"),
    recovered=(_RESERVED,),
    routes=("balancer",),
    pass_time=lambda client: backdate(client, _RESERVED),
)
