//! Driver: implements `history`, which lists recent leader changes. They are read from the store
//! or, in Patroni mode, from the local daemon.

use serde::Serialize;
use vip_core::election::call::Failure;
use vip_store::history::{self, Move};
use vip_store::text::escape_json;

use super::render::layout::Layout;
use super::render::table::aligned;
use super::status::layout;
use super::text::{one_line, sentence};
use super::{Error, concurrently, directories, local, pick, runtime, write};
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
        false => Vec::from_iter(groups.iter().map(|group| table(group, layout))).join("\n"),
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
        true => followed(&keys)?.into_iter().map(Ok).collect(),
        false => {
            let read = runtime()?.block_on(store::client(config)?.read_histories(&keys));
            let moves = |history: Option<history::History>| Some(history?.moves);
            read.into_iter().map(|read| read.map(moves)).collect()
        }
    };
    let all = keys.into_iter().zip(moves);
    Ok(Vec::from_iter(all.map(|(group, moves)| {
        Ok(GroupMoves {
            group,
            moves: moves?,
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

fn table(history: &GroupMoves<'_>, layout: Layout) -> String {
    let group = history.group;
    let row = |moved: &Move| {
        let at = layout.with_ages(&one_line(&moved.at));
        let from = one_line(moved.from.as_deref().unwrap_or("-"));
        ([at, from, one_line(&moved.to), sentence(moved.why())], None)
    };
    let body = match history.moves.as_deref() {
        None => format!(
            "  the key '{}' contains no valid history; the next leader change overwrites it\n",
            history::key(group)
        ),
        Some([]) if history.is_followed => {
            "  no leader change since vip-elector started on this host\n".to_owned()
        }
        Some([]) => "  no leader change recorded\n".to_owned(),
        Some(moves) => {
            let rows = Vec::from_iter(moves.iter().map(row));
            aligned(["WHEN", "FROM", "TO", "CAUSE"], &rows, layout)
        }
    };
    format!("{}\n\n{body}", layout.style.paint(Colour::Bold, group))
}
