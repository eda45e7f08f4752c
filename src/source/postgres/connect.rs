//! Connection setup: server selection, sockets, TLS, authentication, message framing and the watchdog.

pub(super) mod auth;
pub(super) mod authenticated_stream;
pub(super) mod client_certificate;
pub(super) mod connection;
pub(super) mod frame;
pub(super) mod login;
pub(super) mod password;
pub(super) mod server_certificate;
pub(super) mod server_list;
pub(super) mod socket;
pub(super) mod tls;
pub(super) mod watchdog;
pub(super) mod watched_socket;
