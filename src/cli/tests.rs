//! Tests for the command-line definition.

use std::collections::BTreeSet;
use std::path::Path;

use super::*;

fn project_path(file: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

#[test]
fn cli_definition_is_valid() {
    definition().debug_assert();
}

#[test]
fn every_command_is_in_exactly_one_group() {
    let cli = Cli::command();
    let mut commands = Vec::from_iter(cli.get_subcommands().map(clap::Command::get_name));
    let mut grouped = groups::GROUPS.map(|(_, names)| names).concat();
    commands.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(commands, grouped);
}

#[test]
fn short_and_long_help_list_commands_under_their_headings() {
    for help in [definition().render_help(), definition().render_long_help()] {
        let help = help.to_string();
        let mut rest = help.as_str();
        for (heading, names) in groups::GROUPS {
            (_, rest) = rest.split_once(&format!("\n{heading}:\n")).expect(heading);
            let listed = rest.lines().map_while(|it| it.split_whitespace().next());
            assert_eq!(Vec::from_iter(listed), names);
        }
        assert!(rest.contains("--log-format"), "{help}");
    }
}

#[test]
fn audit_accepts_apply_in_place_of_send() {
    let arguments = ["outboxd", "audit", "--all", "--apply", "--send-unknown"];
    let matches = definition().try_get_matches_from(arguments).unwrap();
    assert!(
        matches
            .subcommand_matches("audit")
            .unwrap()
            .get_flag("send")
    );
}

#[test]
fn changelog_chart_and_manifests_have_the_version_of_the_crate() {
    let version = env!("CARGO_PKG_VERSION");
    for (file, text) in [
        ("CHANGELOG.md", format!("\n## {version}")),
        (
            "docker/helm/outboxd/Chart.yaml",
            format!("\nversion: {version}\n"),
        ),
        (
            "docker/helm/outboxd/Chart.yaml",
            format!("\nappVersion: \"{version}\"\n"),
        ),
        (
            "docker/kubernetes/kustomization.yaml",
            format!("newTag: {version}\n"),
        ),
    ] {
        let content = std::fs::read_to_string(project_path(file)).unwrap();
        assert!(content.contains(&text), "{file} lacks {text:?}");
    }
}

/// Collects the environment variable names that appear as string literals in a directory tree.
fn collect_variables(dir: &Path, variables: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_variables(&path, variables);
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let literals = text.split('"').filter(|word| {
            let prefix = word.split('_').next().unwrap_or_default();
            ["OUTBOXD", "AZURE", "AWS", "IDENTITY"].contains(&prefix)
                && word.contains('_')
                && word.chars().all(|c| c.is_ascii_uppercase() || c == '_')
        });
        variables.extend(literals.map(str::to_owned));
    }
}

#[test]
fn help_lists_every_environment_variable() {
    let mut variables = BTreeSet::new();
    collect_variables(&project_path("src"), &mut variables);
    // Exclude build-time and test-only variables, a SASL mechanism name, and one that only warns.
    for excluded in [
        "OUTBOXD_COMMIT",
        "OUTBOXD_TEST_HURRY",
        "OUTBOXD_TEST_RARE_CHECKS",
        "OUTBOXD_TEST_STALLS",
        "OUTBOXD_TEST_LIMIT_DIVISOR",
        "OUTBOXD_TEST_SPREAD",
        "OUTBOXD_TEST_LATE_AFTER",
        "OUTBOXD_TEST_REMOTE_CLIENTS",
        "OUTBOXD_TEST_UPDATE_SNAPSHOTS",
        "OUTBOXD_TEST_SIMULATION_SEEDS",
        "OUTBOXD_TEST_WORKER_SEEDS",
        "AWS_MSK_IAM",
        "AZURE_CLIENT_CERTIFICATE_PATH",
    ] {
        assert!(variables.remove(excluded), "{excluded}");
    }
    assert!(variables.len() > 15, "{variables:?}");
    let missing: Vec<_> = variables
        .iter()
        .filter(|name| !ENVIRONMENT_HELP.contains(*name))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}
