cimport eraft._core.constants as limits
from eraft.node.clients.waiting_clients cimport WaitingClients
from eraft.node.disk.journal cimport Journal
from eraft.node.disk.writing cimport Writing
from eraft.node.peers.outbox cimport Outbox
from eraft.node.turn cimport Turn


cdef class Node:
    cdef dict __dict__
    cdef public Turn turn
    cdef public Journal journal
    cdef public Outbox outbox
    cdef public WaitingClients waiting
    cdef public Writing writing
    cdef public object listener, peers, router, gossip, links, availability, master_choice
    cdef public object handshakes, expiry, disk_space, disk_speed, throttle, flushing, log_space
    cdef public object pins, generations, prefetching, leadership, ticking, meta, catalog, table
    cdef public object reconcilers, planner, replenisher
    cdef public object authenticator, lease_switch, leasing, relays, service
    cdef public object events, batch_server, forwarding, load, mover, sending
    cdef public object receiving, placement
    cdef public bint peers_changed
    cdef bint _long_turn

    cpdef apply(self)
