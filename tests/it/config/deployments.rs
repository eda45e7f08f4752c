//! Tests the memory limits of the deployment examples in `docker/`.

use std::path::Path;
use std::process::Command;

use crate::support::memory::{self, CONNECTOR_MIB, PROCESS_MIB};

#[test]
fn memory_limits_fit_ten_connectors_with_the_default_budget() {
    const AZURE: &str = "docker/azure/containerapp.json";
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let budget = memory::default_budget_mib();
    let required = PROCESS_MIB + budget + 10 * CONNECTOR_MIB;
    assert!(memory::kubernetes_limit_mib() >= required);
    assert!(memory::manifest_limit_mib(AZURE, r#""memory": ""#) >= required);
    let page = std::fs::read_to_string(root.join("docs/operate/deploy.md")).expect("read the page");
    for text in [
        format!("{PROCESS_MIB} MiB + budget + {CONNECTOR_MIB} MiB per connector"),
        format!("{budget} MiB by default"),
    ] {
        assert!(page.contains(&text), "{text}");
    }

    // No other shipped file sets a memory limit or a budget.
    let pattern = r#"memory"?:|mem_limit|Memory(Max|High|Limit)=|MEMORY_BUDGET|memory\.budget"#;
    let mut grep = Command::new("grep");
    grep.args(["-rlE", pattern, "docker", "packaging", "examples"]);
    let output = grep.current_dir(root).output().expect("run grep");
    let files = String::from_utf8_lossy(&output.stdout);
    let mut files: Vec<&str> = files.lines().collect();
    files.sort_unstable();
    // `operations::helm` checks the chart's limit.
    files.retain(|file| !file.starts_with("docker/helm/outboxd/"));
    assert_eq!(files, [AZURE, "docker/kubernetes/deployment.yaml"]);
}
