"""The command of `make generate`: it writes all files that follow from the code.

Each of them has a test that fails while the file is out of date.
"""

from tests.compat import record, surface
from tests.docs import generated_pages

GENERATORS = (generated_pages.write_all, surface.write_next, record.write_next)

if __name__ == "__main__":
    for write in GENERATORS:
        write()
