"""dramatiq."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from jobs import HOUR_S, URL, main, work

broker = RedisBroker(url=URL)
dramatiq.set_broker(broker)
OPTIONS = {"max_retries": 10_000, "min_backoff": 4000, "max_backoff": 5000}
run = dramatiq.actor(work, queue_name="mail", **OPTIONS)


def send(job):
    delay = 1000 * HOUR_S if job.startswith("later") else None
    run.send_with_options(
        args=(job,), delay=delay, **({"max_retries": 0} if "doomed" in job else {})
    )


if __name__ == "__main__":
    main(send, lambda: {"unfinished": broker.do_qsize("mail")})
