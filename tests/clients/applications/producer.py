"""The producer of an application in Python. Usage: python -m producer MODULE"""

import asyncio
import inspect
import json
import sys
from importlib import import_module

run = import_module(sys.argv[1]).run
with asyncio.Runner() as runner:
    for line in sys.stdin:
        results = run(json.loads(line))
        if inspect.iscoroutine(results):
            results = runner.run(results)
        print(json.dumps(results), flush=True)
