"""The tests that run in restless mode."""

from pathlib import Path

import pytest

from tests.sim.restless.exceptions import EXCEPTIONS

NODE_TESTS = Path(__file__).parents[2] / "node"
PATTERNS = (
    *(f"{it}/test_*.py" for it in ("relay", "events", "events/tracking", "execution", "tickets")),
    "admission/test_write_path.py",
    "admission/test_wrong_estimates.py",
    "clients/test_expired_in_scans.py",
    "clients/test_server_commands_in_transactions.py",
    "clients/test_waiting_readers.py",
    "commands/test_front_statistics.py",
    "commands/test_other_clients.py",
    "commands/test_script_broadcast.py",
    "commands/test_standalone.py",
    "legacy/test_polling.py",
)
FILES = {path for it in PATTERNS for path in NODE_TESTS.glob(it)}
MECHANISMS = {
    # They count entries, calls, rounds, write sets or reads of the disk.
    "test_prefetch.py",
    "test_script_loop.py",
    "test_small_keys.py",
    "test_a_front_leaves_the_histograms_of_metrics_to_the_leader",
    "test_a_mixed_pipeline_takes_one_entry",
    "test_a_note_and_its_receipt_are_one_entry",
    "test_a_receipt_shares_its_entry_with_the_next_pop",
    "test_a_script_that_only_reads_is_not_logged",
    "test_any_other_value_needs_one",
    "test_five_voters_and_an_unfinished_upgrade_need_a_round",
    "test_it_skips_dispatch_and_counts_its_receivers",
    "test_one_value_at_the_beginning_needs_no_write_set",
    "test_only_a_front_without_a_replica_needs_a_round",
    "test_so_does_an_unfinished_upgrade",
    "test_writes_that_find_nothing_are_not_logged",
    # They need commands to arrive in the same turn, or to be unfinished.
    "test_carryover.py",
    "test_lingering.py",
    "test_overtaking.py",
    "test_a_batch_lingers_only_for_many_clients",
    "test_a_client_that_does_not_read_gets_no_more_and_delays_nobody",
    "test_a_long_read_delays_only_its_own_connection",
    "test_a_node_that_stops_finishes_a_pipeline_that_ends_with_a_pop",
    "test_a_pipeline_of_large_reads_lets_other_reads_in",
    "test_a_read_behind_a_long_one_sees_no_older_state",
    "test_a_slow_reader_gets_no_errors_for_the_lost_frame_of_another_client",
    "test_a_witnessed_read_waits_until_all_that_is_committed_is_applied",
    "test_client_kill_ends_a_pipeline_of_long_scripts",
    # They tamper with certain nodes, or look into them.
    "test_state_in_memory.py",
    "test_a_collection_that_was_seen_expired_stays_so",
    "test_a_gap_confirms_no_unsubscribe",
    "test_a_leader_that_began_to_record_too_late_closes_the_subscribers",
    "test_a_read_of_a_due_key_delays_no_other_read_during_a_long_script",
    "test_all_nodes_have_loaded_or_flushed_before_the_reply",
    "test_no_write_leaves_a_front_before_its_start_is_durable",
    "test_only_a_change_of_an_absent_key_fails_its_transaction",
    "test_the_list_is_local_before_an_upgrade_is_finished",
}
"""The tests and files whose own setup a change would undo. A changed reply is no reason to be here:
that is a bug, or one of the `EXCEPTIONS`."""


def includes(item: pytest.Function) -> bool:
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    is_left_out = {item.originalname, item.path.name} & {*MECHANISMS, *EXCEPTIONS}
    return item.path in FILES and "cluster" not in parameters and not is_left_out
