//! Finds the root CAs that a set of trusted certificates lacks.
//!
//! Java ends a server's chain at any trusted certificate, but OpenSSL only at a self-signed one.

use openssl::x509::{X509, X509NameRef};

/// Returns whether the PEM text contains a self-signed certificate.
pub(crate) fn has_root(pem: &str) -> bool {
    parse(pem).any(|certificate| is_issued_by(&certificate, &certificate))
}

/// Names the certificates in the PEM text whose issuer is not among them, if there are any.
pub(crate) fn describe_missing_roots(pem: &str) -> Option<String> {
    const MAX_NAMES: usize = 3;
    let trusted: Vec<X509> = parse(pem).collect();

    let orphans: Vec<String> = (trusted.iter())
        .filter(|certificate| {
            !trusted
                .iter()
                .any(|issuer| is_issued_by(certificate, issuer))
        })
        .take(MAX_NAMES)
        .map(|certificate| {
            let subject = format_name(certificate.subject_name());
            let issuer = format_name(certificate.issuer_name());
            format!("'{subject}' is trusted, but not its issuer '{issuer}'")
        })
        .collect();

    (!orphans.is_empty()).then(|| format!("a root CA is missing: {}", orphans.join(", and ")))
}

/// Parses the certificates one at a time, because parsing all of `cacerts` is slow.
pub(super) fn parse(pem: &str) -> impl Iterator<Item = X509> {
    pem.split_inclusive("-----END CERTIFICATE-----")
        .filter_map(|block| X509::from_pem(block.as_bytes()).ok())
}

fn is_issued_by(certificate: &X509, issuer: &X509) -> bool {
    let order = certificate.issuer_name().try_cmp(issuer.subject_name());
    order.is_ok_and(|order| order.is_eq())
}

fn format_name(name: &X509NameRef) -> String {
    let parts = name.entries().map(|entry| {
        let attribute = entry.object().nid().short_name().unwrap_or("?");
        let value = String::from_utf8_lossy(entry.data().as_slice());
        format!("{attribute}={}", value.replace(char::is_control, ""))
    });
    Vec::from_iter(parts).join(", ")
}
