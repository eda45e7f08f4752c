//! Server certificate diagnostics and host name verification.

use std::net::IpAddr;

use openssl::nid::Nid;
use openssl::x509::{X509NameRef, X509Ref, X509StoreContextRef, X509VerifyResult};

use crate::source::postgres::connect::server_list::Server;
use crate::source::postgres::{Authorities, SourceError};

/// Returns the error for a rejected server certificate.
pub(crate) fn rejection_error(server: &Server, reason: &str) -> SourceError {
    SourceError::Tls(format!(
        "The certificate presented by {server} was rejected: {reason}"
    ))
}

/// A verification failure of the server certificate or of a CA certificate in its chain.
#[derive(Debug)]
pub(crate) struct CertificateError {
    result: X509VerifyResult,
    subject: String,
    issuer: String,
    validity: (String, String),
    /// Whether the failure concerns the server certificate rather than a CA certificate.
    is_leaf: bool,
}

impl CertificateError {
    /// Captures the current error of an OpenSSL verification context.
    pub(crate) fn from_context(chain: &X509StoreContextRef) -> Self {
        let certificate = chain.current_cert();
        let format_field = |name: fn(&X509Ref) -> &X509NameRef| {
            certificate.map_or_else(String::new, |certificate| format_name(name(certificate)))
        };
        Self {
            result: chain.error(),
            subject: format_field(X509Ref::subject_name),
            issuer: format_field(X509Ref::issuer_name),
            validity: certificate.map_or_else(Default::default, |certificate| {
                (
                    certificate.not_before().to_string(),
                    certificate.not_after().to_string(),
                )
            }),
            is_leaf: chain.error_depth() == 0,
        }
    }

    /// Describes the failure and how to fix it.
    pub(crate) fn describe(&self, authorities: &Authorities) -> String {
        let Self {
            result,
            subject,
            issuer,
            validity: (not_before, not_after),
            is_leaf,
        } = self;
        match result.as_raw() {
            openssl_sys::X509_V_ERR_CERT_HAS_EXPIRED if *is_leaf => format!(
                "the certificate expired on {not_after}. Renew it; see the server's ssl_cert_file setting for its location"
            ),
            openssl_sys::X509_V_ERR_CERT_HAS_EXPIRED => format!(
                "the CA certificate '{subject}' in the chain expired on {not_after}. Renew the CA certificate on the \
                 server and in database.sslrootcert"
            ),
            openssl_sys::X509_V_ERR_CERT_NOT_YET_VALID => format!(
                "'{subject}' is not valid until {not_before}. Check this host's clock, or use another certificate \
                 until then"
            ),
            openssl_sys::X509_V_ERR_INVALID_PURPOSE => format!(
                "the keyUsage or extendedKeyUsage of '{subject}' does not permit this use. Reissue the server \
                 certificate with extendedKeyUsage=serverAuth"
            ),
            openssl_sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
            | openssl_sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | openssl_sys::X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE
            | openssl_sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
            | openssl_sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => {
                let prefix = if *is_leaf && issuer == subject {
                    "the certificate is self-signed and"
                } else {
                    "the certificate is signed by a CA that"
                };
                match authorities {
                    Authorities::File(path) => format!(
                        "{prefix} is not in database.sslrootcert ({}): '{issuer}'. Add the certificate of '{issuer}' \
                         to that file",
                        path.display()
                    ),
                    Authorities::System => format!(
                        "{prefix} is not in the system trust store: '{issuer}'. Set database.sslrootcert to a file \
                         that contains the certificate of '{issuer}'"
                    ),
                }
            }
            _ => {
                format!("OpenSSL could not verify '{subject}': {result}. Reissue that certificate")
            }
        }
    }
}

/// Formats a distinguished name, such as `CN=db, O=Example`.
fn format_name(name: &X509NameRef) -> String {
    let parts: Vec<String> = name
        .entries()
        .map(|entry| {
            let kind = entry.object().nid().short_name().unwrap_or("?");
            format!(
                "{kind}={}",
                String::from_utf8_lossy(entry.data().as_slice())
            )
        })
        .collect();
    parts.join(", ")
}

/// Verifies that the certificate matches the host, as libpq does (PostgreSQL documentation, libpq,
/// "Client Verification of Server Certificates"). The Common Name is used only if the certificate
/// has no subject alternative name of the host's type (DNS name or IP address).
///
/// # Errors
/// Returns a message that lists the certificate's names and suggests a fix.
pub(crate) fn verify_hostname(certificate: &X509Ref, host: &str) -> Result<(), String> {
    let alt_names = certificate.subject_alt_names();
    let alt_names = || alt_names.iter().flatten();
    let mut hosts: Vec<&[u8]> = alt_names()
        .filter_map(|name| name.dnsname())
        .map(str::as_bytes)
        .collect();
    let addresses: Vec<&[u8]> = alt_names().filter_map(|name| name.ipaddress()).collect();
    let (has_san_of_host_type, is_address_match) = match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(address)) => (
            !addresses.is_empty(),
            addresses.contains(&&address.octets()[..]),
        ),
        Ok(IpAddr::V6(address)) => (
            !addresses.is_empty(),
            addresses.contains(&&address.octets()[..]),
        ),
        Err(_) => (!hosts.is_empty(), false),
    };
    if !has_san_of_host_type {
        let common_name = certificate
            .subject_name()
            .entries_by_nid(Nid::COMMONNAME)
            .next();
        hosts.extend(common_name.map(|name| name.data().as_slice()));
    }
    if is_address_match || hosts.iter().any(|name| matches_host(name, host.as_bytes())) {
        return Ok(());
    }
    let mut certificate_names: Vec<String> = hosts
        .iter()
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect();
    certificate_names.extend(addresses.iter().map(|address| format_address(address)));
    let description = match certificate_names.as_slice() {
        [] => "the certificate contains no host name".to_owned(),
        all_names => format!("the certificate is valid for {}", all_names.join(", ")),
    };
    Err(format!(
        "{description}, so it does not match '{host}'. Set database.hostname to a name in the certificate, or \
         reissue the certificate with '{host}' as a subjectAltName; database.sslmode=verify-ca skips the host name check"
    ))
}

fn format_address(address: &[u8]) -> String {
    let ipv4 = <[u8; 4]>::try_from(address).map(IpAddr::from);
    let address = ipv4.or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
    address.map_or_else(
        |_| "an invalid address".to_owned(),
        |address| address.to_string(),
    )
}

/// Matches a host against a certificate name. A leftmost `*` label matches exactly one label.
fn matches_host(name: &[u8], host: &[u8]) -> bool {
    let is_subdomain_of = |domain: &[u8]| {
        let dot = host.iter().position(|&byte| byte == b'.');
        dot.is_some_and(|dot| {
            dot > 0
                && host
                    .get(dot + 1..)
                    .is_some_and(|rest| rest.eq_ignore_ascii_case(domain))
        })
    };
    name.eq_ignore_ascii_case(host)
        || name
            .strip_prefix(b"*.")
            .is_some_and(|domain| !domain.is_empty() && is_subdomain_of(domain))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::{SystemTime, UNIX_EPOCH};

    use openssl::asn1::Asn1Time;
    use openssl::ec::{EcGroup, EcKey};
    use openssl::hash::MessageDigest;
    use openssl::pkey::PKey;
    use openssl::stack::Stack;
    use openssl::x509::extension::SubjectAlternativeName;
    use openssl::x509::store::X509StoreBuilder;
    use openssl::x509::{X509, X509Name, X509StoreContext};

    use super::*;

    const SECONDS_PER_DAY: i64 = 24 * 60 * 60;

    /// Creates a self-signed certificate. The validity period is given in days from now.
    fn certificate(common_name: &str, hosts: &[&str], (not_before, not_after): (i64, i64)) -> X509 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let time_in_days = |days| {
            let seconds = i64::try_from(now.as_secs()).unwrap() + days * SECONDS_PER_DAY;
            Asn1Time::from_unix(seconds).unwrap()
        };
        let group = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).unwrap();
        let key = PKey::from_ec_key(EcKey::generate(&group).unwrap()).unwrap();
        let mut name = X509Name::builder().unwrap();
        name.append_entry_by_text("CN", common_name).unwrap();
        let name = name.build();
        let mut builder = X509::builder().unwrap();
        builder.set_subject_name(&name).unwrap();
        builder.set_issuer_name(&name).unwrap();
        builder.set_not_before(&time_in_days(not_before)).unwrap();
        builder.set_not_after(&time_in_days(not_after)).unwrap();
        builder.set_pubkey(&key).unwrap();
        if !hosts.is_empty() {
            let mut alt_names = SubjectAlternativeName::new();
            for host in hosts {
                alt_names.dns(host);
            }
            let alt_names = alt_names
                .build(&builder.x509v3_context(None, None))
                .unwrap();
            builder.append_extension(alt_names).unwrap();
            builder.set_version(2).unwrap();
        }
        builder.sign(&key, MessageDigest::sha256()).unwrap();
        builder.build()
    }

    #[test]
    fn wildcard_matches_exactly_one_leftmost_label() {
        for (name, host, is_match) in [
            ("*.example.com", "db.example.com", true),
            ("*.EXAMPLE.com", "DB.example.COM", true),
            ("*.example.com", "a.db.example.com", false),
            ("*.example.com", "example.com", false),
            ("*.example.com", ".example.com", false),
            ("db*.example.com", "db1.example.com", false),
            ("db.*.com", "db.example.com", false),
            ("*", "db", false),
            ("*.", "db.", false),
            ("db.example.com", "db.example.com.", false),
        ] {
            for certificate in [
                certificate("another", &["and-another", name], (-1, 1)),
                certificate(name, &[], (-1, 1)),
            ] {
                let outcome = verify_hostname(&certificate, host);
                assert_eq!(outcome.is_ok(), is_match, "{name} for {host}: {outcome:?}");
            }
        }
    }

    #[test]
    fn verification_errors_suggest_a_fix() {
        let file = Authorities::File(PathBuf::from("root.crt"));
        let describe = |certificate: &X509, is_trusted, authorities| {
            let mut store = X509StoreBuilder::new().unwrap();
            if is_trusted {
                store.add_cert(certificate.clone()).unwrap();
            }
            let mut context = X509StoreContext::new().unwrap();
            context
                .init(
                    &store.build(),
                    certificate,
                    &Stack::new().unwrap(),
                    |chain| {
                        assert!(!chain.verify_cert()?);
                        Ok(CertificateError::from_context(chain).describe(authorities))
                    },
                )
                .unwrap()
        };
        let expired_message = describe(&certificate("db", &[], (-2, -1)), true, &file);
        assert!(
            expired_message.contains("expired on") && expired_message.contains("Renew it"),
            "{expired_message}"
        );
        let not_yet_valid_message = describe(&certificate("db", &[], (1, 2)), true, &file);
        assert!(
            not_yet_valid_message.contains("'CN=db' is not valid until"),
            "{not_yet_valid_message}"
        );
        let untrusted_certificate = certificate("db", &["db"], (-1, 1));
        let ca_file_message = describe(&untrusted_certificate, false, &file);
        assert!(
            ca_file_message.contains("self-signed and is not in database.sslrootcert (root.crt)"),
            "{ca_file_message}"
        );
        let system_store_message = describe(&untrusted_certificate, false, &Authorities::System);
        assert!(
            system_store_message.contains("Set database.sslrootcert to a file"),
            "{system_store_message}"
        );
    }
}
