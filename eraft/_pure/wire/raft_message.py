"""The constructor of Raft messages on the fast path.

Here it is the dataclass itself. The compiled twin makes the same object without the interpreter.
"""

from eraft.types import Message

__all__ = ["new_message"]

new_message = Message
