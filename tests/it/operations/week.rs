//! With the shipped alert rules, an ordinary week pages nobody, and each real incident pages with
//! its runbook.
//!
//! The rules keep their durations. An alert that is pending counts as a page if it stays, so every
//! step waits until the pending alerts are the expected ones.

mod incidents;
mod load;
mod site;

use std::process::Command;

use crate::log::tenants::fixture::insert;
use crate::support::outboxd::CommandOutput;
use crate::support::services::{DedicatedPostgres, Services, scratch_dir};
use load::{DELETES_ROWS, KEEPS_ROWS, Load};
use site::Site;

/// The tenant that is dumped and restored, and the one that is added.
const RESTORED: usize = 2;
const ADDED: usize = 3;

/// Returns the migrations, each of which runs in one transaction.
fn migrations(site: &Site) -> Vec<String> {
    let name = &site.tenants.database.name;
    let tables = "TABLE t0.outbox, t1.outbox, t2.outbox";
    let alter_both =
        |change: &str| format!("ALTER TABLE t0.outbox {change}; ALTER TABLE t1.outbox {change}");
    vec![
        alter_both("ADD COLUMN created_at timestamptz DEFAULT now(), ADD COLUMN note text"),
        "CREATE INDEX ON t0.outbox (created_at)".to_owned(),
        alter_both("ALTER COLUMN type TYPE varchar(200)"),
        alter_both("RENAME COLUMN note TO remark"),
        alter_both("DROP COLUMN remark"),
        format!(
            "CREATE TABLE other (id int PRIMARY KEY); ALTER PUBLICATION {name} ADD TABLE other"
        ),
        format!("ALTER PUBLICATION {name} SET (publish = 'insert')"),
        format!("ALTER PUBLICATION {name} SET {tables}"),
        format!("ALTER PUBLICATION {name} DROP {tables}; ALTER PUBLICATION {name} ADD {tables}"),
        format!(
            "DROP PUBLICATION {name}; CREATE PUBLICATION {name} FOR {tables};
             ALTER PUBLICATION {name} OWNER TO {name}"
        ),
        format!("{}{}", site.tenants.owned(ADDED), insert(ADDED, 1, 3)),
    ]
}

/// Returns the newest version that the installed `pg_dump` can read.
fn dumpable_version() -> u32 {
    let output = Command::new("pg_dump").arg("--version").output();
    let text = CommandOutput::from_output(output.expect("run pg_dump")).stdout;
    let major = text
        .split([' ', '.'])
        .find_map(|word| word.parse::<u32>().ok());
    major.expect("a version").min(18)
}

async fn dump_and_restore(site: &Site) {
    let database = &site.tenants.database;
    let (port, name) = (database.services.pg_port, &database.name);
    let url = format!("postgres://postgres:postgres@localhost:{port}/{name}");
    let file = scratch_dir("dump").join("tenant.sql");
    let run = |program: &str, option: &str| {
        let mut command = Command::new(program);
        command
            .args([option, "--dbname", &url, "--file"])
            .arg(&file);
        CommandOutput::from_output(command.output().expect(program)).assert_exit(0, &[]);
    };
    run("pg_dump", &format!("--schema=t{RESTORED}"));
    database
        .execute(&format!("DROP SCHEMA t{RESTORED} CASCADE"))
        .await;
    site.assert_settles("the tenant's removal").await;
    run("psql", "--variable=ON_ERROR_STOP=1");
    site.tenants.wait_until_published(RESTORED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_week_gives_no_page_and_needs_no_manual_step() {
    let postgres = DedicatedPostgres::start_version(dumpable_version(), &[]);
    let mut site = Box::pin(Site::start(Services::shared().with_postgres(&postgres))).await;
    site.tenants.run(&[site.tenants.owned(RESTORED)]).await;
    site.tenants.wait_until_published(RESTORED).await;
    let load = Load::start(&site.tenants.database).await;

    for (index, migration) in migrations(&site).into_iter().enumerate() {
        site.tenants.database.execute(&migration).await;
        // Some are noticed by a running process, and some by the next one.
        match index % 4 {
            1 => site.deploy().await,
            3 if index < 6 => site.kill().await,
            _ => {}
        }
        site.assert_settles(&migration).await;
    }

    for job in [
        "DELETE FROM t0.outbox WHERE created_at < now()",
        "VACUUM FULL t0.outbox",
        "TRUNCATE t1.outbox",
    ] {
        site.tenants.database.execute(job).await;
        site.assert_settles(job).await;
    }
    site.kill().await;
    site.assert_settles("a kill after the retention jobs").await;

    site.tenants.run(&[insert(RESTORED, 1, 5)]).await;
    site.assert_settles("the tenant's history").await;
    dump_and_restore(&site).await;
    site.tenants.run(&[insert(RESTORED, 6, 6)]).await;
    site.assert_settles("the tenant's restore").await;

    let written = load.finish().await;
    // A start always checks for gaps, so the last step cannot pass unexamined.
    site.deploy().await;
    site.assert_settles("the last deployment").await;
    assert_eq!(site.tenants.delivered(RESTORED).await, [1, 2, 3, 4, 5, 6]);
    for (tenant, last) in [(KEEPS_ROWS, written), (DELETES_ROWS, written), (ADDED, 3)] {
        let delivered = crate::support::deduplicate(site.tenants.delivered(tenant).await);
        assert_eq!(delivered, Vec::from_iter(1..=last), "tenant {tenant}");
    }
    site.run_command("status", &[]).await.assert_exit(0, &[]);
    site.assert_never_paged().await;
}
