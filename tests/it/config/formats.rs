//! Runs the samples in `tests/data/config/forms/` that depend on the command line or the
//! environment.
//!
//! Unit tests load all samples; `src/config/tests/forms.rs` describes their companion files.

use std::path::{Path, PathBuf};

use crate::config::connectors::setup_from_file;
use crate::log::golden::case::Case;
use crate::log::golden::compare::{self, WORKER};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::Services;

fn sample_path(file: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/forms");
    dir.join(file)
}

fn add_variables(setup: &mut Setup, file: &str) {
    let text = std::fs::read_to_string(sample_path(file)).expect(file);
    let variables = text.lines().filter_map(|line| line.split_once('='));
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    setup.environment.extend(variables);
}

async fn assert_matches_debezium(name: &str, prepare: impl FnOnce(&mut Setup)) {
    let database = TestDatabase::empty(Services::shared()).await;
    let mut setup = setup_from_file(&database, sample_path(name));
    prepare(&mut setup);
    let case = Case::from_file(&sample_path(&format!("recorded/{name}.json")));
    let actual = case.run_with(&setup, &database, "").await;
    if let Some(difference) = compare::difference(&case.recorded(), &actual) {
        panic!("{difference}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn script_takes_its_variables_from_the_process() {
    assert_matches_debezium("heredoc-with-variables.sh", |setup| {
        add_variables(setup, "heredoc-with-variables.sh.env");
        setup.worker = Some(WORKER.to_owned());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn debezium_server_variables_need_no_file() {
    assert_matches_debezium("variables-alone.only.env", |setup| {
        add_variables(setup, "variables-alone.only.env");
        setup.uses_environment_only = true;
    })
    .await;
}
