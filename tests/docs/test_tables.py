"""The manual has what is declared of settings and metrics."""

import pytest

from tests.docs import tables


@pytest.mark.parametrize("name", tables.TABLES)
def test_a_table_is_that_of_the_declarations(name: str) -> None:
    assert (tables.DOCS / name).read_text() == tables.page(name), "run: python -m tests.docs.tables"
