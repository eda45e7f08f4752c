"""An imitation of Azure Cosmos DB's REST interface (API for NoSQL), for tests.

`access` checks signatures, `query` understands SQL, `store` has the documents, `faults` what is to go wrong, `throughput`
throttles, `resources` manages containers, and `server` answers requests with them.
"""
