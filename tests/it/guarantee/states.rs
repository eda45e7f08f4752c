//! Scenarios in which `status`, the verdict and the metrics must agree on the state of a connector.
