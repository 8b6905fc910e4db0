"""The libraries' own test suites, on a restless cluster: see docs/internals/real-faults.md."""
