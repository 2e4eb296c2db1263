"""The API, written once for Client and AsyncClient.

An operation is a generator without I/O. It yields a Call and gets its answer back (or its error, raised at the yield), or it
yields seconds to sleep. Each client drives the generators in its own way.
"""
