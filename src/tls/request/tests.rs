//! Tests of the rule that derives a mode from a connection's settings.

use super::TlsMode::{Disabled, Preferred, Required, VerifyCa, VerifyIdentity};
use super::*;

fn parse(query: &str) -> TlsRequest {
    TlsRequest::from_query(query).unwrap().0
}

#[test]
fn mode_decides_and_other_settings_imply_one() {
    for (query, expected) in [
        ("", None),
        ("ssl=false&useSSL=false&sslcompression=0", None),
        ("channel_binding=prefer&gssencmode=disable", None),
        ("sslrootcert=&trustStorePassword=a", None),
        ("history.producer.ssl.truststore.location=a", None),
        ("gsslib=gssapi&disableSslHostnameVerification=true", None),
        ("sslfactory=a.DefaultJavaSSLFactory", Some(VerifyIdentity)),
        ("sslMode=VERIFY_IDENTITY", Some(VerifyIdentity)),
        ("ssl-mode=verify-ca", Some(VerifyCa)),
        ("ssl", Some(VerifyIdentity)),
        ("ssl=true", Some(VerifyIdentity)),
        ("ssl=require", Some(Required)),
        ("ssl=true&sslmode=require", Some(Required)),
        ("ssl=true&sslmode=disable", Some(Required)),
        ("ssl=1&sslfactory=a.NonValidatingFactory", Some(Required)),
        ("useSSL=true&verifyServerCertificate=false", Some(Required)),
        ("verifyServerCertificate=true", Some(VerifyIdentity)),
        (
            "sslmode=require&channel_binding=require",
            Some(VerifyIdentity),
        ),
        ("sslrootcert=ca&channel_binding=require", Some(VerifyCa)),
        ("sslrootcert=ca", Some(VerifyCa)),
        ("sslrootcert=system", Some(VerifyIdentity)),
        ("sslrootcert=ca&sslmode=prefer", Some(Preferred)),
        ("sslcert=a&sslkey=b", Some(Required)),
        ("sslcert=a&sslkey=b&sslmode=disable", Some(Disabled)),
        ("enabledTLSProtocols=TLSv1.3", Some(Required)),
        ("sslaccept=strict", Some(VerifyIdentity)),
        ("sslmdoe=verify-full", Some(VerifyIdentity)),
    ] {
        assert_eq!(parse(query).mode(), expected, "{query}");
    }
}

#[test]
fn request_that_cannot_be_met_is_refused() {
    for query in ["sslmode=maybe", "sslcrl=list.pem", "gssencmode=require"] {
        assert!(TlsRequest::from_query(query).is_err(), "{query}");
    }
}

#[test]
fn other_parameters_are_returned_unchanged() {
    let (request, others) = TlsRequest::from_query("a=b%20c&sslrootcert=%2Fca&d=e+f").unwrap();
    assert_eq!(request.authority.as_deref(), Some("/ca"));
    assert_eq!(others, "a=b%20c&d=e+f");
}

#[test]
fn variables_fill_in_what_is_left_out_and_weaken_nothing() {
    for (query, variable, value, expected) in [
        ("", "PGSSLMODE", "verify-full", Some(VerifyIdentity)),
        ("", "PGSSLROOTCERT", "ca", Some(VerifyCa)),
        ("", "PGREQUIRESSL", "1", Some(Required)),
        ("sslmode=disable", "PGSSLMODE", "require", Some(Disabled)),
        ("sslrootcert=ca", "PGSSLMODE", "disable", Some(VerifyCa)),
        ("ssl=true", "PGSSLMODE", "require", Some(VerifyIdentity)),
        (
            "sslrootcert=system",
            "PGSSLMODE",
            "require",
            Some(VerifyIdentity),
        ),
        ("sslmode=disable", "PGREQUIRESSL", "1", Some(Disabled)),
    ] {
        let read = |name: &str| (name == variable).then(|| value.to_owned());
        let request = parse(query).with_postgres_variables(read).unwrap();
        assert_eq!(request.mode(), expected, "{query} {variable}");
    }
}
