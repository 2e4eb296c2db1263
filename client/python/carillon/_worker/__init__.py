"""The worker behind Client.work and AsyncClient.work.

A handler may block its thread or its event loop for longer than a lease. So the worker's network side has a thread and an
event loop of its own, on which no handler runs:

  pump.py        takes as many deliveries as there are free slots
  supervisor.py  gives them their slots, applies the time limit, and finds stuck handlers
  leases.py      extends their leases until they are settled
  answers.py     sends acks and nacks, in batches
  session.py     makes the calls of the others

handlers.py runs the handlers, in threads or on the application's loop, and reports each end to the pump.
outcomes.py turns that end into a note or a nack. execution.py is what the two sides share about one delivery.
"""
