"""Import of Redis's and Valkey's `dump.rdb`.

`loading.py` checks a file and then loads it. `records.py` reads its structure, and `values.py` its
values, both through the window of `file_reader.py`.
"""
