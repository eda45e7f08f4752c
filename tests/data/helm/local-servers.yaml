# The tests run a pod as a local process, beside their servers.
provided: [localhost]
