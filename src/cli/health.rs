//! `outboxd health`: queries the health endpoint of a running process.

use clap::Args;
use url::Url;

use super::http_client::http_get;
use super::{Exit, print_error, print_line};
use crate::config::Environment;
use crate::model::split_scheme;

/// `outboxd health`
#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// URL of the running process. The path defaults to /health/ready.
    #[arg(value_name = "URL", default_value = "http://127.0.0.1:8080")]
    url: String,
}

impl HealthArgs {
    pub(super) fn execute(self) -> Exit {
        let url = with_default_path(&self.url);
        match http_get(&url, &Environment::from_process()) {
            Ok((status, body)) => {
                print_line(&body);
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
