//! Driver: implements `history`, which lists recent leader changes and pauses. They are read from
//! the store or, in Patroni mode, from the local daemon.

use std::collections::BTreeMap;

use serde::Serialize;
use vip_core::election::call::Failure;
use vip_store::history::{self, History, Move, PauseEvent};
use vip_store::text::escape_json;

use super::render::layout::Layout;
use super::render::table::aligned;
use super::status::layout;
use super::text::{one_line, sentence};
use super::{Error, MAX_LISTED_GROUPS, concurrently, directories, local, pick, runtime, write};
use crate::cli::Cli;
use crate::cli::style::Colour;
use crate::config::Config;
use crate::daemon::store;
use crate::wording;

#[derive(Serialize)]
struct Listing<'a> {
    groups: Vec<GroupMoves<'a>>,
}

#[derive(Serialize)]
struct GroupMoves<'a> {
    group: &'a str,
    /// The leader changes, oldest first; `None` if the history key contains invalid data.
    moves: Option<Vec<Move>>,
    /// The beginnings and ends of pauses, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pauses: Vec<PauseEvent>,
    /// Whether the list comes from the local daemon in Patroni mode, rather than from the store.
    #[serde(skip)]
    is_followed: bool,
}

/// Prints the leader changes of the named groups in each configuration, or of all its groups if
/// none is named. Returns `false` if any history key contains invalid data.
///
/// # Errors
///
/// Fails if a store or a daemon in Patroni mode does not respond. The other histories are still
/// printed.
pub(crate) fn show_history(sources: &[(Config, &[String])], cli: &Cli) -> Result<bool, Error> {
    let (mut groups, mut error) = (Vec::new(), None);
    let read = concurrently(sources, |(config, names)| read(config, names))?;
    for read in read
        .into_iter()
        .flat_map(|read| read.unwrap_or_else(|failed| vec![Err(failed)]))
    {
        match read {
            Ok(moves) => groups.push(moves),
            Err(failed) => error = error.or(Some(failed)),
        }
    }
    let is_whole = groups.iter().all(|group| group.moves.is_some());
    let layout = layout(cli);
    write(&match cli.json {
        _ if groups.is_empty() && error.is_some() => String::new(),
        // Strings always serialise.
        true => {
            escape_json(&serde_json::to_string_pretty(&Listing { groups }).unwrap_or_default())
                + "\n"
        }
        false => match groups.as_slice() {
            [group] => table(group, layout),
            groups => timeline(groups, layout),
        },
    })?;
    error.map_or(Ok(is_whole), Err)
}

fn read<'a>(
    config: &'a Config,
    names: &[String],
) -> Result<Vec<Result<GroupMoves<'a>, Error>>, Error> {
    wording::choose(config.wording());
    let groups = pick::named(&config.groups, names).map_err(Error::NoSuchGroup)?;
    let keys = Vec::from_iter(groups.into_iter().map(|group| group.name()));
    let is_followed = config.follow.is_some();
    let moves: Vec<Result<_, Failure>> = match is_followed {
        true => Vec::from_iter(
            followed(&keys)?
                .into_iter()
                .map(|moves| Ok((moves, Vec::new()))),
        ),
        false => {
            let read = runtime()?.block_on(store::client(config)?.read_histories(&keys));
            let lists = |history: Option<History>| match history {
                Some(history) => (Some(history.moves), history.pauses),
                None => (None, Vec::new()),
            };
            read.into_iter().map(|read| read.map(lists)).collect()
        }
    };
    let all = keys.into_iter().zip(moves);
    Ok(Vec::from_iter(all.map(|(group, lists)| {
        let (moves, pauses) = lists?;
        Ok(GroupMoves {
            group,
            moves,
            pauses,
            is_followed,
        })
    })))
}

fn followed(groups: &[&str]) -> Result<Vec<Option<Vec<Move>>>, Error> {
    let moves = |group: &&str| Some(Some(local::report(&directories(), group)?.moves));
    let moves: Option<_> = groups.iter().map(moves).collect();
    let why = "no response from `vip-elector follow`, which keeps the history in Patroni mode; run this with sudo on a host where it is running, or use `patronictl history`";
    moves.ok_or_else(|| Error::Refused(why.to_owned()))
}

/// Formats the history of a single group.
fn table(history: &GroupMoves<'_>, layout: Layout) -> String {
    let body = match history.why_empty() {
        Some(why) => format!("  {why}\n"),
        None => {
            let rows = history.rows(layout).into_iter();
            let rows = Vec::from_iter(rows.map(|(_, cells)| (cells, None)));
            aligned(["WHEN", "FROM", "TO", "CAUSE"], &rows, layout)
        }
    };
    format!(
        "{}\n\n{body}",
        layout.style.paint(Colour::Bold, history.group)
    )
}

/// Formats the leader changes of several groups as one table, oldest first, followed by the groups
/// that have none.
fn timeline(histories: &[GroupMoves<'_>], layout: Layout) -> String {
    let (mut moves, mut empty) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for history in histories {
        let rows = history.rows(layout).into_iter();
        moves.extend(rows.map(|(at, cells)| (at, history.group, cells)));
        if let Some(why) = history.why_empty() {
            empty.entry(why).or_default().push(history.group);
        }
    }
    moves.sort_by_key(|(at, _, _)| *at);
    let rows =
        Vec::from_iter(moves.into_iter().map(|(_, group, [at, from, to, cause])| {
            ([at, one_line(group), from, to, cause], None)
        }));
    let headings = ["WHEN", "GROUP", "FROM", "TO", "CAUSE"];
    let table = (!rows.is_empty()).then(|| aligned(headings, &rows, layout));
    let notes = empty
        .iter()
        .map(|(why, groups)| format!("  {}: {why}\n", pick::listed(groups, MAX_LISTED_GROUPS)));
    Vec::from_iter(table.into_iter().chain(notes)).join("\n")
}

/// Returns the time, the old leader, the new leader and the cause of a leader change.
fn cells(moved: &Move, layout: Layout) -> [String; 4] {
    let at = layout.with_ages(&one_line(&moved.at));
    let from = one_line(moved.from.as_deref().unwrap_or("-"));
    [at, from, one_line(&moved.to), sentence(moved.why())]
}

impl GroupMoves<'_> {
    /// Returns the cells of the leader changes and the pauses, oldest first, each with the time by
    /// which it is sorted.
    fn rows(&self, layout: Layout) -> Vec<(&str, [String; 4])> {
        // Each time comes from the clock of that change's new leader. Sort by the latest time so
        // far, so that a wrong clock cannot reorder the changes of one group.
        let mut latest = "";
        let mut rows = Vec::from_iter(self.moves.iter().flatten().map(|moved| {
            latest = latest.max(&moved.at);
            (latest, cells(moved, layout))
        }));
        let mut latest = "";
        rows.extend(self.pauses.iter().map(|pause| {
            latest = latest.max(&pause.at);
            let (at, none) = (layout.with_ages(&one_line(&pause.at)), || "-".to_owned());
            (latest, [at, none(), none(), sentence(&pause.what)])
        }));
        rows.sort_by_key(|(at, _)| *at);
        rows
    }

    /// Returns what to print instead of the leader changes, if there are none.
    fn why_empty(&self) -> Option<String> {
        Some(match self.moves.as_deref() {
            None => format!(
                "the key '{}' contains no valid history; the next leader change overwrites it",
                history::key(self.group)
            ),
            Some(_) if !self.pauses.is_empty() => return None,
            Some([]) if self.is_followed => {
                "no leader change since vip-elector started on this host".to_owned()
            }
            Some([]) => "no leader change recorded".to_owned(),
            Some(_) => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::style::Style;

    #[test]
    fn timeline_interleaves_groups_and_keeps_order_within_each() {
        let history = |group, moves: &[(u8, &str)]| GroupMoves {
            group,
            moves: Some(Vec::from_iter(moves.iter().map(|(second, to)| Move {
                at: format!("2026-11-22T12:00:0{second}.000Z"),
                from: None,
                to: (*to).to_owned(),
                cause: None,
            }))),
            pauses: Vec::new(),
            is_followed: false,
        };
        let histories = [
            history("vip/web", &[(1, "a"), (5, "c"), (4, "d")]),
            history("vip/db", &[]),
            history("vip/dns", &[(2, "b"), (7, "e")]),
        ];
        let text = timeline(&histories, Style::Plain.into());
        let rows = text.lines().skip(1).take(5).map(|line| {
            let words = Vec::from_iter(line.split_whitespace());
            format!("{} {}", words[1], words[3])
        });
        let expected = [
            "vip/web a",
            "vip/dns b",
            "vip/web c",
            "vip/web d",
            "vip/dns e",
        ];
        assert_eq!(Vec::from_iter(rows), expected, "{text}");
        assert!(
            text.ends_with("\n\n  vip/db: no leader change recorded\n"),
            "{text}"
        );
    }
}
