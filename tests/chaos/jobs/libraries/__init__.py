"""The job libraries of the runs. Each module has the name of a guide, and defines `LIBRARY`."""

from importlib import import_module
from pkgutil import iter_modules

from tests.chaos.jobs.libraries.celery import NATIVE_CHORDS, STOCK
from tests.chaos.jobs.libraries.huey import WITHOUT_ACKS
from tests.chaos.jobs.libraries.rq import TWO_QUEUES

GUIDED = {it.name: import_module(f"{__name__}.{it.name}").LIBRARY for it in iter_modules(__path__)}
LIBRARIES = GUIDED | {
    "celery-stock": STOCK,
    "celery-native-chords": NATIVE_CHORDS,
    "huey-without-acks": WITHOUT_ACKS,
    "rq-two-queues": TWO_QUEUES,
}
