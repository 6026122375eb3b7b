//! Tests against the samples in `tests/released`, whose README describes the files.
//!
//! Data that any release has stored must still be read. What running hosts exchange, and what
//! users' programs parse, must still be read and written as by the previous release.

mod config;
mod consul;
mod datagrams;
mod keys;
mod marks;
mod output;
mod release;
mod reports;
mod runtime;
mod setup;
mod stores;
mod writes;

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The trigger key of the samples.
const KEY: &str = "service/db/leader";
/// The timeout of requests to the mock store, and of hooks.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Asserts that the JSON object `now` has every field of the sample `then`, with the same value.
/// Additional fields are allowed.
fn assert_has(now: &Value, then: &Value) {
    assert!(then.is_object());
    assert_has_at(now, then, "");
}

fn assert_has_at(now: &Value, then: &Value, place: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, then) in then {
                let place = format!("{place}.{name}");
                let now = now.get(name).unwrap_or_else(|| panic!("{place} is gone"));
                assert_has_at(now, then, &place);
            }
        }
        (Value::Array(now), Value::Array(then)) if now.len() == then.len() => {
            for (now, then) in now.iter().zip(then) {
                assert_has_at(now, then, place);
            }
        }
        _ => assert_eq!(now, then, "{place}"),
    }
}

/// Asserts that `now` has every field of `then`, with the same JSON type.
fn assert_shaped(now: &Value, then: &Value, place: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, then) in then {
                let place = format!("{place}.{name}");
                let now = now.get(name);
                assert_shaped(
                    now.unwrap_or_else(|| panic!("{place} is gone")),
                    then,
                    &place,
                );
            }
        }
        (Value::Array(now), Value::Array(then)) => {
            for (now, then) in now.iter().zip(then) {
                assert_shaped(now, then, place);
            }
        }
        // An optional field may be null on either side.
        (Value::Null, _) | (_, Value::Null) => {}
        _ => assert_eq!(
            std::mem::discriminant(now),
            std::mem::discriminant(then),
            "{place}"
        ),
    }
}

/// Deserializes a sample, and asserts that serializing it again loses no field.
fn assert_read_whole<T: DeserializeOwned + Serialize>(then: &Value) -> T {
    let read = T::deserialize(then).unwrap();
    assert_has(&serde_json::to_value(&read).unwrap(), then);
    read
}
