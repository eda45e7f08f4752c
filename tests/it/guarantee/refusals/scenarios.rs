//! The two scenarios, which are the same for every source.

use std::collections::BTreeMap;

use super::guard::Guard;
use super::site::Site;
use crate::guarantee::polled::deployment::{OUTBOX, SECOND};
use crate::support::statement_filter::REFUSAL;

/// The number of statements for which a running connector is watched. They include its periodic checks.
const RUNNING_STATEMENTS: usize = 60;

/// The time from which a statement is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moment {
    FirstStart,
    Restart,
    Running,
}

pub async fn refuse_all_advice(mut site: Site, guards: &[Guard]) {
    let guards = guards.to_vec();
    site.filter
        .refuse(move |statement| !guards.iter().any(|guard| guard.covers(statement)));

    for moment in [Moment::FirstStart, Moment::Restart] {
        site.start().await;
        if moment == Moment::Restart {
            let count = site.filter.refused_count();
            // Cosmos DB has minutes between its periodic queries.
            let limit = site.filter.statement_count() + RUNNING_STATEMENTS;
            site.wait_until("a periodic query is refused", |site| {
                site.filter.refused_count() > count || site.filter.statement_count() > limit
            })
            .await;
            site.deliver().await;
        }

        assert!(!site.has_stopped(), "an unlisted statement stops delivery");
        site.assert_arrived().await;
        site.stop().await;
    }

    let setup = &site.relay().setup;
    setup
        .run_command("check", &[])
        .assert_exit(0, &["unknown: ", REFUSAL]);

    let status = setup.run_command("status", &[]);
    assert!(
        status.code <= 1 && status.stdout.contains("pending"),
        "{status}"
    );
}

pub async fn refuse_each_statement(create_site: impl AsyncFn() -> Site, guards: &[Guard]) {
    let mut site = create_site().await;
    let mut stopping = Vec::<String>::new();
    for (moment, statement) in record(&mut site).await {
        // Such a trial needs a new database, so it is left out if a restart has shown the result.
        if moment == Moment::FirstStart
            && stopping
                .iter()
                .any(|known| shape(known) == shape(&statement))
        {
            continue;
        }

        println!("{moment:?}: {statement:.300}");
        let stops = if moment == Moment::FirstStart {
            stops_delivery(&mut create_site().await, moment, &statement).await
        } else {
            stops_delivery(&mut site, moment, &statement).await
        };
        stopping.extend(stops.then_some(statement));
    }

    let mut mistakes = Vec::new();
    for statement in &stopping {
        if !guards.iter().any(|guard| guard.covers(statement)) {
            mistakes.push(format!("stops delivery, but is not listed: {statement}"));
        }
    }
    for guard in guards {
        if !stopping.iter().any(|statement| guard.covers(statement)) {
            mistakes.push(format!(
                "does not stop delivery: {} ({})",
                guard.fragment, guard.reason
            ));
        }
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

/// Returns one statement of each shape for each moment.
async fn record(site: &mut Site) -> Vec<(Moment, String)> {
    let take = |site: &Site| {
        let statements = site.filter.reset().into_iter();
        BTreeMap::from_iter(statements.map(|statement| (shape(&statement), statement)))
    };

    site.start().await;
    let first_start = take(site);
    site.stop().await;
    site.filter.reset();

    site.start().await;
    let restart = take(site);

    site.deliver().await;
    site.wait_until("the periodic checks have run", |site| {
        site.filter.statement_count() >= RUNNING_STATEMENTS
    })
    .await;
    let running = take(site);
    site.stop().await;

    let mut trials = Vec::new();
    for (moment, statements) in [
        (Moment::Restart, restart),
        (Moment::Running, running),
        (Moment::FirstStart, first_start),
    ] {
        trials.extend(
            statements
                .into_values()
                .map(|statement| (moment, statement)),
        );
    }
    trials
}

/// Refuses a statement, and returns whether that stops delivery. Checks that no event is lost either way.
async fn stops_delivery(site: &mut Site, moment: Moment, statement: &str) -> bool {
    let refused = shape(statement);
    let rule = move |statement: &str| shape(statement) == refused;
    if moment == Moment::Running {
        site.start().await;
        site.filter.refuse(rule);
        site.deliver().await;
    } else {
        site.filter.refuse(rule);
        site.start().await;
    }

    // A statement that depends on timing may not come again.
    let limit = site.filter.statement_count() + 2 * RUNNING_STATEMENTS;
    site.wait_until("the statement is refused", |site| {
        site.filter.refused_count() > 0 || site.filter.statement_count() > limit
    })
    .await;
    site.deliver().await;

    let stops = site.has_stopped();
    println!(
        "    refusals: {}, stops delivery: {stops}",
        site.filter.refused_count()
    );
    site.filter.reset();
    if stops {
        assert!(
            site.relay().process().log().contains(REFUSAL),
            "the error has lost its text"
        );
        site.stop().await;
        site.start().await;
    }

    site.assert_arrived().await;
    site.stop().await;
    stops
}

/// Returns the first words of a statement, without the numbers and names that differ between runs and tables.
fn shape(statement: &str) -> String {
    const MAX_WORDS: usize = 60;
    let is_constant = |word: &&str| {
        !word.contains(|letter: char| letter.is_ascii_digit())
            && !word.chars().all(|letter| letter.is_ascii_hexdigit())
            && ![OUTBOX, SECOND].contains(word)
    };

    let words = statement.split(|letter: char| !letter.is_ascii_alphanumeric());
    Vec::from_iter(words.filter(is_constant).take(MAX_WORDS)).join(" ")
}
