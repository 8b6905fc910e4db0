"""The producer of an application in Python. Usage: python -m producer MODULE"""

import asyncio
import inspect
import json
import sys
from importlib import import_module

run = import_module(sys.argv[1]).run
with asyncio.Runner() as runner:
    # The event loop runs between batches too, as in a server.
    while line := runner.run(asyncio.to_thread(sys.stdin.readline)):
        results = run(json.loads(line))
        if inspect.iscoroutine(results):
            results = runner.run(results)
        print(json.dumps(results), flush=True)
