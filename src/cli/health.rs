//! `outboxd health`: queries the health endpoint of a running process.

use clap::Args;
use url::Url;

use super::config_args::ConfigArgs;
use super::http_client::http_get;
use super::{Exit, print_error, print_verbatim};
use crate::config::Environment;
use crate::model::{HostPort, split_scheme};

/// `outboxd health`
#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// URL of the running process, or only a path. The path defaults to /health/ready, and the address
    /// to that of a worker in the environment, or else to OUTBOXD_HTTP_HOST and OUTBOXD_HTTP_PORT, or
    /// 127.0.0.1:8080.
    #[arg(value_name = "URL")]
    url: Option<String>,
}

impl HealthArgs {
    pub(super) fn execute(self) -> Exit {
        let environment = Environment::from_process();
        let mut url = self.url.unwrap_or_else(|| "/".to_owned());
        if url.starts_with('/') {
            let address = ConfigArgs::default().worker_address();
            url.insert_str(0, &address.unwrap_or_else(|| default_address(&environment)));
        }
        let url = with_default_path(&url);
        match http_get(&url, &environment) {
            Ok((status, body)) => {
                print_verbatim(&body);
                match (200..300).contains(&status) {
                    true => Exit::Clean,
                    false => Exit::Failed,
                }
            }
            Err(error) => print_error(
                &format_args!("no response from {url}: {error}"),
                Exit::Failed,
            ),
        }
    }
}

fn default_address(environment: &Environment) -> String {
    let variable = |name| {
        environment
            .get(name)
            .map(str::trim)
            .filter(|value| !value.is_empty())
    };
    let host = variable("OUTBOXD_HTTP_HOST").unwrap_or("127.0.0.1");
    let port = variable("OUTBOXD_HTTP_PORT").and_then(|port| port.parse().ok());
    HostPort::new(host, port.unwrap_or(8080))
        .into_local()
        .to_string()
}

fn with_default_path(url: &str) -> String {
    let (scheme, rest) = split_scheme(url);
    let url = format!("{}://{rest}", scheme.unwrap_or("http"));
    match Url::parse(&url) {
        Ok(mut url) if url.path() == "/" => {
            url.set_path("/health/ready");
            url.into()
        }
        // The request reports an invalid URL.
        _ => url,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_defaults_to_readiness_endpoint() {
        for (url, expected) in [
            ("http://relay:8080", "http://relay:8080/health/ready"),
            ("http://relay:8080/", "http://relay:8080/health/ready"),
            ("my_relay:8080", "http://my_relay:8080/health/ready"),
            ("[::1]:8080", "http://[::1]:8080/health/ready"),
            ("relay:8080", "http://relay:8080/health/ready"),
            (
                "http://relay:8080/health/live",
                "http://relay:8080/health/live",
            ),
        ] {
            assert_eq!(with_default_path(url), expected);
        }
    }
}
