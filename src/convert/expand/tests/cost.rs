//! Tests of the expansion's time and memory, which count its steps and the bytes of its tables.

use std::cell::Cell;

use super::comparison::write_json;
use crate::convert::{Expansion, ExpansionError, ExpansionFailure, ExpansionLimit, STACK_BYTES};

const KAFKA_DEFAULT: ExpansionLimit = ExpansionLimit::for_records(Some(1 << 20));

thread_local! {
    static STEPS: Cell<usize> = const { Cell::new(0) };
    static BYTES: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::convert::expand) fn count_step() {
    STEPS.set(STEPS.get() + 1);
}

pub(in crate::convert::expand) fn count_bytes(bytes: usize) {
    BYTES.set(BYTES.get() + bytes);
}

/// Returns the steps of an action, and the capacity of all tables that it has used.
fn measure(action: impl FnOnce()) -> (usize, usize) {
    STEPS.set(0);
    BYTES.set(0);
    action();
    (STEPS.get(), BYTES.get())
}

fn join(count: usize, item: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(item)).join(",")
}

fn wide(count: usize) -> String {
    format!(
        r#"{{"stock":{{{}}}}}"#,
        join(count, |n| format!(r#""SKU-{n:06}":3"#))
    )
}

fn lines(count: usize) -> String {
    let line = |n| format!(r#"{{"sku":"A-{n:05}","qty":2,"price":9.5,"ok":true}}"#);
    format!(r#"{{"lines":[{}]}}"#, join(count, line))
}

/// Returns an array of objects with up to 1,024 different sets of ten members.
fn varied(count: usize) -> String {
    let object = |n: usize| {
        let members = (0..10).filter(|bit| n >> bit & 1 == 1);
        let members = members.map(|bit| format!(r#""member{bit}":1"#));
        format!("{{{}}}", Vec::from_iter(members).join(","))
    };
    format!(r#"{{"a":[{}]}}"#, join(count, object))
}

/// Returns an array of objects that share no member, whose expanded form is quadratic.
fn disjoint(count: usize) -> String {
    format!(
        r#"{{"a":[{}]}}"#,
        join(count, |n| format!(r#"{{"m{n}":1}}"#))
    )
}

/// Returns nested arrays, in each of which two objects are merged.
fn deep(depth: usize) -> String {
    format!(
        "{}{{}}{}",
        r#"{"a":["#.repeat(depth),
        r#",{"other":1}]}"#.repeat(depth)
    )
}

fn with_large_stack(test: fn()) {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn(test).unwrap().join().unwrap();
}

#[test]
fn ten_times_the_input_takes_about_ten_times_the_steps() {
    with_large_stack(|| {
        type Case = (fn(usize) -> String, usize);
        let payloads: [Case; 4] = [(wide, 2000), (lines, 1000), (varied, 1024), (deep, 49)];
        for (payload, count) in payloads {
            for schemas in [false, true] {
                let [small, large] = [count, count * 10].map(|count| {
                    let text = payload(count);
                    let write = || write_json(Expansion::default(), &text, schemas, KAFKA_DEFAULT);
                    measure(|| drop(write().unwrap())).0
                });
                println!("{count}, schemas {schemas}: {small} and {large} steps");
                assert!(large <= small * 12, "{count}: {small} and {large} steps");
            }
        }
    });
}

#[test]
fn tables_take_a_small_multiple_of_the_payload() {
    for text in [wide(50_000), lines(19_000), varied(10_000)] {
        let write = || write_json(Expansion::default(), &text, false, KAFKA_DEFAULT);
        let (_, bytes) = measure(|| drop(write().unwrap()));
        println!("{bytes} bytes for {}", text.len());
        // A capacity can be twice the part that is ever touched.
        assert!(bytes < text.len() * 8, "{bytes} bytes for {}", text.len());
    }
}

#[test]
fn long_payload_is_refused_before_it_is_parsed() {
    let text = lines(200_000);
    let cost = measure(|| {
        let Err(ExpansionFailure::Oversized(error)) =
            Expansion::default().read(&text, KAFKA_DEFAULT)
        else {
            panic!("the payload should be refused");
        };
        assert!(
            error
                .to_string()
                .contains("it has more than 8388608 bytes; to send it, raise")
        );
    });
    assert_eq!(cost, (0, 0));
}

#[test]
fn quadratic_form_is_abandoned_after_bounded_work() {
    let text = disjoint(50_000);
    for schemas in [false, true] {
        let (steps, _) = measure(|| {
            let result = write_json(Expansion::default(), &text, schemas, KAFKA_DEFAULT);
            if schemas {
                assert!(matches!(result, Err(ExpansionFailure::Oversized(_))));
            } else {
                assert_eq!(result, Ok(text.clone().into_bytes()));
            }
        });
        // The whole form has 2,500 million values.
        assert!(steps < 8_000_000, "{steps} steps");
    }

    let expanded = Expansion::default().read(&text, KAFKA_DEFAULT).unwrap();
    assert!(expanded.to_tree(None).is_err());
}

#[test]
fn payload_is_copied_only_if_its_expanded_value_exceeds_a_record() {
    // The expanded values have 0.7 MB and 1.5 MB.
    for (count, is_copied) in [(250, false), (360, true)] {
        let text = disjoint(count);
        let json = write_json(Expansion::default(), &text, false, KAFKA_DEFAULT).unwrap();
        assert_eq!(json == text.as_bytes(), is_copied, "{count}");
    }
}

#[test]
fn sink_without_a_limit_gets_long_payloads_but_no_large_multiple() {
    let limit = ExpansionLimit::default();
    let write = |text: &str| write_json(Expansion::default(), text, false, limit);

    let long = format!(r#"{{"a":"{}"}}"#, "x".repeat(9 << 20));
    assert!(write(&long).is_ok());
    assert!(write(&varied(10_000)).is_ok());

    // These 13 kB would become 14 MB of JSON, or a tree of 40 MB.
    let text = disjoint(1100);
    assert_eq!(write(&text), Ok(text.clone().into_bytes()));
    let expanded = Expansion::default().read(&text, limit).unwrap();
    assert!(expanded.to_tree(None).is_err());
}

#[test]
fn long_name_counts_for_every_element_of_a_tree() {
    let text = format!(
        r#"{{"a":[{{"{}":1}}{}]}}"#,
        "n".repeat(100_000),
        ",{}".repeat(1000)
    );
    let expanded = Expansion::default().read(&text, KAFKA_DEFAULT).unwrap();

    assert!(expanded.to_tree(None).is_err());
    assert!(expanded.to_schema("payload").is_err());
}

#[test]
fn long_paths_count_only_if_the_schema_is_built() {
    with_large_stack(|| {
        let level = format!(r#"{{"{}":"#, "n".repeat(500));
        let text = format!("{}1{}", level.repeat(1000), "}".repeat(1000));
        let write = |schemas| write_json(Expansion::default(), &text, schemas, KAFKA_DEFAULT);

        assert_eq!(write(false), Ok(text.clone().into_bytes()));
        assert!(matches!(write(true), Err(ExpansionFailure::Oversized(_))));
    });
}

#[test]
fn unsuitable_value_beyond_the_limit_leaves_a_string() {
    let text = disjoint(600).replace("]}", r#",{"m0":"text"}]}"#);
    let result = write_json(Expansion::default(), &text, true, KAFKA_DEFAULT);
    assert_eq!(result, Err(ExpansionError::MixedArray.into()));
}
