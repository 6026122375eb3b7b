//! Pure: builds and parses session names, which have the format
//! `vip-elector <trigger key> <trigger value> <process>-<group>`. `<process>` and `<group>` are
//! random numbers that identify the daemon process and its group.

use std::borrow::Cow;

use crate::entries::is_trigger_value;

const PROGRAM: &str = "vip-elector";

/// Returns the name of a group's sessions.
pub fn session_name(key: &str, value: &str, process: u64, group: u64) -> String {
    let key = one_word(key);
    format!("{PROGRAM} {key} {value} {process:016x}-{group:016x}")
}

/// Extracts the trigger value from a session name; `None` if the session does not belong to the
/// group with trigger key `key`.
pub fn value_of<'a>(key: &str, name: &'a str) -> Option<&'a str> {
    let rest = name.strip_prefix(PROGRAM)?.strip_prefix(' ')?;
    let rest = rest.strip_prefix(&*one_word(key))?.strip_prefix(' ')?;
    let (value, _) = rest.rsplit_once(' ')?;
    is_trigger_value(value).then_some(value)
}

/// Extracts the random process ID from a session name. Use it, and not the whole name, to tell
/// whether a session belongs to a daemon process: a shared session may be named after any of that
/// process's groups.
pub(crate) fn process_of(name: &str) -> &str {
    let last = name.rsplit_once(' ').map_or(name, |(_, last)| last);
    last.split_once('-').map_or(last, |(process, _)| process)
}

/// Escapes the spaces in a trigger key, since a space separates the key from the trigger value in a
/// session name.
fn one_word(key: &str) -> Cow<'_, str> {
    match key.contains(' ') {
        true => key.replace(' ', "%20").into(),
        false => key.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_name_encodes_group_host_and_process() {
        let name = session_name("vip/a b", "my host", 255, 7);
        assert_eq!(
            name,
            "vip-elector vip/a%20b my host 00000000000000ff-0000000000000007"
        );
        assert_eq!(value_of("vip/a b", &name), Some("my host"));
        assert_eq!(value_of("vip/a", &name), None);
        assert_eq!(value_of("vip/a b", "another program's"), None);
        assert_eq!(process_of(&name), "00000000000000ff");
    }
}
