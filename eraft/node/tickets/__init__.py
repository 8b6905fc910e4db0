"""The protocol of tickets, by which a popped element survives the death of any node.

A *ticket* is a blocked command as a replicated row. It keeps the element that it has popped until
the client's node, the *front*, confirms the delivery.

`eraft.shardkv.tickets` has the replicated state, and `docs/spec/tickets.pml` a model of both. A
front that leads takes the same way, with a call in place of a frame.

front.py           the front's side: its sessions, and when they send
bucket_session.py  the tickets of one front in one bucket: messages, the lease, confirmations
graces.py          a pop is confirmed here, a moment after its reply is sent
verdicts.py        whether it is confirmed then, or its element returns
evidence.py        the observations on which a verdict rests
ticket_server.py   the leader's side: it logs the messages of fronts
deliveries.py      the leader sends the replies of filled tickets
evictions.py       the leader takes the tickets of silent fronts back
ticket_frames.py   the frames

These modules share some words. A *call* is the encoded command of a ticket. A front gives each
ticket a *serial* number. It sends *messages* to the leader, and gets *notices* back. Their *head*
names the bucket, the front, its start, the number of the message, and the front's count of
evictions. A reply is *held* if it has a task of Celery whose note the group awaits.
"""
