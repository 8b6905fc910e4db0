"""On a filling disk, the urgency of a write follows from who has sent it."""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.node.admission.full_disks import urgency_and_role
from eraft.node.replica.disk_space import Role
from eraft.shardkv.transactions import EXEC
from eraft.shardkv.urgency import Urgency
from tests.jobs.payloads import celery, dramatiq, laravel, sidekiq

LARGE = "x" * 2 * limits.JOB_PARSED_BYTES
PRODUCER, WORKER = (Urgency.PUSH, Role.PRODUCER), (Urgency.EXCHANGE, Role.WORKER)
DUE = Urgency.TRANSACTION, Role.WORKER
HEARTBEAT = "ZADD dramatiq:__heartbeats__ 5000 w"


def enqueue(message: bytes) -> list:
    return [HEARTBEAT, ("HSET dramatiq:q.msgs id", message), "RPUSH dramatiq:q id"]


REQUESTS = {
    "celery producer": (PRODUCER, [("LPUSH celery", celery())]),
    "celery argument": (PRODUCER, [("LPUSH celery", celery('"retries": 1', argsrepr="retries"))]),
    "celery retry": (WORKER, [("LPUSH celery", celery(retries=1))]),
    "celery large retry": (WORKER, [("LPUSH celery", celery(LARGE, retries=1))]),
    "celery follow-up": (
        (Urgency.COMMAND, Role.WORKER),
        [("LPUSH q", celery(LARGE, parent_id="p"))],
    ),
    "celery note": (WORKER, ["ZADD app:unacked_index 1 t", "HSET app:unacked t job"]),
    "celery leased note": (
        WORKER,
        [
            "ZADD app:unacked_index 1 t",
            "HSET app:unacked t job",
            "HSET app:unacked.eraft.owners t owner",
            "HSET app:unacked.eraft.leases w 1",
        ],
    ),
    "celery renewal": (WORKER, ["HSET unacked.eraft.leases w 1"]),
    "celery mark": (WORKER, ["HSET eraft:notes celery 1"]),
    "celery binding": (WORKER, ["SADD _kombu.binding.q a", "SADD _kombu.binding_permanent.q a"]),
    "celery note and more": (PRODUCER, ["HSET unacked t job", "LPUSH q job"]),
    "sidekiq producer": (PRODUCER, ["SADD queues q", ("LPUSH queue:q", sidekiq())]),
    "sidekiq registry": (WORKER, ["SADD queues q"]),
    "sidekiq schedules": (PRODUCER, [("ZADD schedule 1", sidekiq())]),
    "sidekiq due": (DUE, [("LPUSH queue:q", sidekiq(enqueued_at=1.7e9 + 1))]),
    "sidekiq 8 producer": (
        PRODUCER,
        [("LPUSH queue:q", sidekiq(created_at=1.7e12, enqueued_at=1.7e12 + 999))],
    ),
    "sidekiq retry": (WORKER, [("ZADD retry 1", sidekiq(LARGE, retry_count=0))]),
    "sidekiq due retry": (WORKER, ["SADD queues q", ("LPUSH queue:q", sidekiq(retry_count=0))]),
    "sidekiq requeue": (WORKER, [("RPUSH queue:q", sidekiq())]),
    "dramatiq producer": (PRODUCER, enqueue(dramatiq())),
    "dramatiq retry": (WORKER, enqueue(dramatiq(retries=1))),
    "dramatiq large retry": (WORKER, enqueue(dramatiq(traceback=LARGE, requeue_timestamp=1))),
    "dramatiq due": (DUE, enqueue(dramatiq(4000))),
    "dramatiq large due": (DUE, enqueue(dramatiq(4000, padding=LARGE))),
    "dramatiq large producer": (PRODUCER, enqueue(dramatiq(padding=LARGE))),
    "dramatiq retry with NaN": (WORKER, enqueue(dramatiq(retries=1, mean=float("nan")))),
    "celery retry with half an emoji": (
        WORKER,
        [("LPUSH q", celery(retries=1, argsrepr="\ud83d"))],
    ),
    "sidekiq large due": (DUE, [("LPUSH queue:q", sidekiq(LARGE, enqueued_at=1.7e9 + 1))]),
    "sidekiq large producer": (PRODUCER, [("LPUSH queue:q", sidekiq(LARGE, {"created_at": 1}))]),
    "dramatiq idle": (WORKER, [HEARTBEAT]),
    "celery pong": (WORKER, ["LPUSH 1.reply.celery.pidbox pong"]),
    "sidekiq argument": (PRODUCER, [("LPUSH queue:q", sidekiq({"retry_count": 1}))]),
    "rq schedules": (PRODUCER, ["HSET rq:job:1 origin q", "ZADD rq:scheduled:q 1 1"]),
    "bullmq repeats": (WORKER, ["HINCRBY bull:q:repeat:r ic 1", "XADD bull:q:events * a b"]),
    "huey schedules": (WORKER, ["ZADD huey.schedule.q 1 job"]),
    "huey retry": (PRODUCER, ["LPUSH huey.redis.q job"]),
    "arq producer": (PRODUCER, ["PSETEX arq:job:1 9 job", "ZADD arq:queue 1 1"]),
    "asynq schedules": (PRODUCER, ["HSET asynq:{q}:t:1 msg m", "ZADD asynq:{q}:scheduled 1 1"]),
    "laravel schedules": (PRODUCER, [("ZADD queues:q:delayed 1", laravel())]),
    "a lock": ((Urgency.COMMAND, Role.OTHER), ["SET lock a"]),
    "deep JSON": (PRODUCER, [("LPUSH q", b'{"body": "", "headers": ' + b"[" * 100_000)]),
    "odd headers": (PRODUCER, [("LPUSH q", b'{"body": "", "headers": 7}')]),
    "odd times": (PRODUCER, [("LPUSH queue:q", sidekiq(enqueued_at="soon"))]),
}


@pytest.mark.parametrize("tag", [b"", b"{db12}"])
@pytest.mark.parametrize("name", REQUESTS)
def test_a_request_has_the_urgency_of_its_sender(name: str, tag: bytes) -> None:
    expected, parts = REQUESTS[name]
    commands = []
    for part in parts:
        text, *payload = [part] if isinstance(part, str) else part
        command, key, *rest = text.encode().split()
        commands.append([command, tag + key, *rest, *payload])
    together = [EXEC, commands[0][1], b"", resp.encode(commands, 0, len(commands), 2)]
    assert urgency_and_role(together if len(commands) > 1 else commands[0]) == expected
