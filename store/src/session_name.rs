//! Pure: what daemons call their sessions: `vip-elector <trigger key> <trigger value> <process>-<group>`.
//! The last word has a random number of the process and one of its group.

use std::borrow::Cow;

use crate::entries::is_trigger_value;

const PROGRAM: &str = "vip-elector";

/// Returns the name of a group's sessions.
pub fn session_name(key: &str, value: &str, process: u64, group: u64) -> String {
    let key = one_word(key);
    format!("{PROGRAM} {key} {value} {process:016x}-{group:016x}")
}

/// Returns the trigger value of the host whose session has this name, if it is one of this group.
pub fn value_of<'a>(key: &str, name: &'a str) -> Option<&'a str> {
    let rest = name.strip_prefix(PROGRAM)?.strip_prefix(' ')?;
    let rest = rest.strip_prefix(&*one_word(key))?.strip_prefix(' ')?;
    let (value, _) = rest.rsplit_once(' ')?;
    is_trigger_value(value).then_some(value)
}

/// Returns what the session names of a process have in common, and no other process's: any of its
/// groups may have named the session that they share.
pub(crate) fn process_of(name: &str) -> &str {
    let last = name.rsplit_once(' ').map_or(name, |(_, last)| last);
    last.split_once('-').map_or(last, |(process, _)| process)
}

/// Returns a key without spaces, so that its end cannot be taken for the beginning of the trigger value.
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
    fn a_name_tells_group_host_and_process() {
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
