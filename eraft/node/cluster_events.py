"""A node's reactions to changes of the whole cluster: a new config table, new users or settings.

Such a change concerns parts in many layers, so the reactions stand above all of them. `assembly.py`
gives these functions to the catalog and to the authenticator, which notice the changes.
"""

from __future__ import annotations

from eraft.metaserver.table import ConfigTable
from eraft.node.auth.authenticator import RESTORING
from eraft.node.node import Node
from eraft.node.peers.known import Peer
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.table.meta_replica import MetaReplica
from eraft.types import METASERVER_GID


def on_users(node: Node) -> None:
    """Called when the users have changed, or the cluster's settings, which travel with them."""
    node.lease_switch.follow(node.authenticator.copy.lease_reads)
    for client in list(node.service.clients.values()):
        _authorize_again(node, client)
    node.events.subscriptions.on_users_changed()
    node.events.sentinel_subscriptions.on_users_changed()
    for shard in node.router.groups.values():
        # The setting for keyspace notifications may have changed.
        shard.sync_notifier()
    node.waiting.route_soon()  # Some clients may have waited for the new users.
    node.gossip.announce_soon()


def _authorize_again(node: Node, client: ConnectedClient) -> None:
    """End the wait or the subscriptions of a client, if the new users no longer allow them."""
    client.on_users_changed()
    authenticator = node.authenticator
    session = client.session
    # While a backup is being restored, `only` names the one user who is admitted. Any other client
    # would pop from a list that is half restored.
    if session.blocked and authenticator.only and not authenticator.admits(session.account):
        session.blocked.unblock(RESTORING)
    # The sentinel port can let clients subscribe without a login. If the new settings end that,
    # those subscribers have to go.
    is_stranger = session.account is None
    if is_stranger and session.subscriptions and not authenticator.waives_login:
        client.close("the sentinel port needs a login again")


def on_table(node: Node, table: ConfigTable) -> None:
    """Called when there is a newer version of the config table to act on."""
    before, node.table = node.table, table
    node.router.set_table(table)
    # A table is *opened* once the cluster has assigned its buckets. From then on the mode is fixed.
    # Each connection has to adapt its parser to that.
    if table.opened != before.opened or table.mode != before.mode:
        for client in node.service.clients.values():
            if client.session.transaction is not None and table.mode != before.mode:
                # Standalone mode puts the client's database before each channel's name. The
                # commands that were queued before the mode was known lack that prefix.
                client.session.transaction.refused = True
            client.sync_session()
    node.relays.route_again()
    node.authenticator.use_protocol(table.protocol)
    learn_peers(node)
    node.handshakes.enforce(table)
    if not node.quarantined:
        node.placement.follow(table)
    node.events.fetcher.on_table()
    node.gossip.announce_soon()
    node.mover.woken = True
    # The new version may have ended moves, so plan the next ones without waiting for a tick.
    metaserver = node.replicas.get(METASERVER_GID)
    if isinstance(metaserver, MetaReplica) and metaserver.serving and metaserver.leading:
        node.planner.tick(metaserver)


def learn_peers(node: Node) -> None:
    """Make the nodes of the config table this node's peers, and forget the removed ones."""
    for node_id in node.table.nodes:
        if node_id != node.node_id:
            node.peers.setdefault(node_id, Peer())
    for node_id in node.table.removed_nodes:
        if node.peers.remove(node_id):
            node.router.on_link_down(node_id)
    node.peers_changed = True
