"""Jobs as the libraries write them, with the fields that eraft reads."""

import json
from base64 import b64encode
from uuid import UUID


def celery(*args: object, **headers: object) -> bytes:
    body = b64encode(json.dumps([args, {}, {"chain": None}]).encode()).decode()
    headers = {"task": "tasks.send", "id": "c-1", "retries": 0, "parent_id": None} | headers
    properties = {"delivery_info": {"routing_key": "mail"}, "body_encoding": "base64"}
    return json.dumps({"body": body, "headers": headers, "properties": properties}).encode()


def tag(number: int) -> bytes:
    return str(UUID(int=number)).encode()


def tagged_celery(number: int, **headers: object) -> bytes:
    return celery(**headers)[:-1] + b', "properties": {"delivery_tag": "%b"}}' % tag(number)


def sidekiq(*args: object, **fields: object) -> bytes:
    job = {"class": "Mail", "jid": "s-1", "args": args, "created_at": 1.7e9, "enqueued_at": 1.7e9}
    return json.dumps(job | fields, separators=(",", ":")).encode()


def laravel(command: str = "") -> bytes:
    job = {"uuid": "l-1", "displayName": "Mail", "data": {"command": command}, "attempts": 0}
    return json.dumps(job, separators=(",", ":")).encode()


def dramatiq(created_ms: int = 5000, **options: object) -> bytes:
    message = {"actor_name": "send", "message_id": "d-1", "args": [], "kwargs": {}}
    message |= {"options": options, "message_timestamp": created_ms}
    return json.dumps(message, separators=(",", ":")).encode()
