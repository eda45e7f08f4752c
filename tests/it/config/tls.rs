//! Every way of asking for TLS or for verification, against servers that cannot provide it.

mod impostor;

use std::process::{Command, Stdio};

use impostor::{Impostor, Protocol, Visit};

use crate::support::database::TestDatabase;
use crate::support::outboxd::CommandOutput;
use crate::support::services::{Services, scratch_dir};
use crate::support::tls_gateway::certificate_file;

/// The number of cases that run at a time. Most of their time is spent waiting for a broker.
const PARALLEL_CASES: usize = 24;

/// One run of outboxd, as `tls/cases.txt` describes it.
struct Case {
    protocol: Protocol,
    /// Whether the server has TLS, with an untrusted certificate.
    has_tls: bool,
    expected: Visit,
    /// Options and variables, and then optionally `>` and a command line.
    words: String,
}

fn read_cases() -> Vec<Case> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/config/tls/cases.txt");
    let text = std::fs::read_to_string(path).unwrap();

    let mut cases = Vec::new();
    let mut protocol = Protocol::Direct;
    let mut base = String::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (kind, words) = line.split_once(' ').unwrap_or((line, ""));
        let servers: &[(bool, Visit)] = match kind {
            "" => &[],
            "server" => {
                protocol = Protocol::from_name(words.trim());
                base.clear();
                &[]
            }
            "with" => {
                base = format!("{base} {words}");
                &[]
            }
            "encrypts" => &[(false, Visit::Left)],
            "verifies" => &[(false, Visit::Left), (true, Visit::Left)],
            "refused" => &[(false, Visit::None)],
            "plain" => &[(false, Visit::LoggedIn)],
            "trusts" => &[(true, Visit::LoggedIn)],
            _ => panic!("unknown kind of line: {line}"),
        };
        cases.extend(servers.iter().map(|&(has_tls, expected)| Case {
            protocol,
            has_tls,
            expected,
            words: format!("{base} {words}"),
        }));
    }
    cases
}

/// Runs a case, and describes it if the server saw something else than expected.
fn find_failure(case: &Case, database: &str, services: &Services) -> Option<String> {
    let server = Impostor::start(case.protocol, case.has_tls);
    let folder = scratch_dir("tls");
    let words = case
        .words
        .replace("{port}", &server.port.to_string())
        .replace("{certificates}/", &certificate_file(""))
        .replace("{postgres}", &services.pg_port.to_string())
        .replace("{database}", database)
        .replace("{kafka}", &services.kafka);
    let (settings, arguments) = words
        .split_once('>')
        .unwrap_or((words.as_str(), "check c.properties"));

    let mut command = Command::new(env!("CARGO_BIN_EXE_outboxd"));
    command.args(arguments.split_whitespace());
    command.current_dir(&folder).stdin(Stdio::null());
    let mut file = String::new();
    for setting in settings.split_whitespace() {
        match setting
            .strip_prefix('$')
            .and_then(|rest| rest.split_once('='))
        {
            Some((variable, value)) => {
                command.env(variable, value);
            }
            None => file.extend([setting, "\n"]),
        }
    }
    std::fs::write(folder.join("c.properties"), file).unwrap();

    let output = CommandOutput::from_output(command.output().expect("run outboxd"));
    let visit = server.stop();
    let is_explained = visit != Visit::None || output.to_string().contains("TLS");
    let is_expected = visit == case.expected && output.code != 0 && is_explained;
    (!is_expected).then(|| {
        format!(
            "{words}\nhas TLS: {}, expected {:?}, got {visit:?}\n{output}",
            case.has_tls, case.expected
        )
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn no_login_reaches_a_server_that_lacks_the_requested_protection() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let name = database.name.as_str();
    let services = &database.services;
    let cases = read_cases();
    assert!(!cases.is_empty());

    let remaining = std::sync::Mutex::new(cases.iter().rev());
    let take_case = || remaining.lock().unwrap().next();
    let run_cases = || {
        let failures =
            std::iter::from_fn(take_case).filter_map(|case| find_failure(case, name, services));
        Vec::from_iter(failures)
    };
    let failures = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..PARALLEL_CASES).map(|_| scope.spawn(run_cases)));
        Vec::from_iter(
            threads
                .into_iter()
                .flat_map(|thread| thread.join().unwrap()),
        )
    });

    assert!(
        failures.is_empty(),
        "{} of {} runs failed:\n\n{}",
        failures.len(),
        cases.len(),
        failures.join("\n\n")
    );
}
