"""`eraft check-redis`: whether an application will work on eraft.

`survey.py` reads the facts from its Redis, and `findings.py` judges them. `job_libraries.py`
recognizes the queues among the keys.
"""
