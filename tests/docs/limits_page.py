"""The values of docs/reference/limits.md, from `eraft.limits` and the settings."""

from eraft import databases, limits
from eraft.node.options import SETTINGS
from tests.docs import markup


def constants() -> dict[str, str]:
    """Return each constant of `eraft.limits` with its unit."""
    return {name: _quantity(name, it) for name, it in vars(limits).items() if name.isupper()}


def parts() -> dict[str, str]:
    """Return the defaults of the numeric settings, and the values that follow from constants."""
    defaults = {
        name: _quantity(name.upper(), it.default)
        for name, it in SETTINGS.items()
        if it.kind in (int, float)
    }
    tags = sorted(map(len, databases.TAGS))
    return defaults | {
        "anonymous_command": markup.size(2 * limits.ANONYMOUS_VALUE_BYTES),
        "databases": str(databases.DATABASES),
        "tag_length": f"{tags[0]} or {tags[-1]}",
        "transaction_extra": markup.size(limits.TRANSACTION_BYTES - limits.COMMAND_SIZE_BYTES),
    }


def _quantity(name: str, value: int) -> str:
    """Names end with their unit."""
    if name.endswith("_BYTES"):
        return markup.size(value)
    if name.endswith("_S"):
        return markup.duration(value)
    if name.endswith("_MS"):
        return markup.duration(value / 1000)
    return markup.number(value)
