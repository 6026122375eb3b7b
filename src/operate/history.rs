//! Driver: `history`: the last moves of groups, from the store, or from this host's follower.

use serde::Serialize;
use vip_store::history::{self, Move};

use super::render::layout::Layout;
use super::render::table::aligned;
use super::status::{StatusOptions, layout};
use super::text::{one_line, sentence};
use super::{CommandContext, Error, local, pick, runtime, write};
use crate::cli::style::Colour;
use crate::config::Config;
use crate::daemon::store;
use crate::runtime::RuntimeDirectory;

#[derive(Serialize)]
struct Listing<'a> {
    groups: Vec<GroupMoves<'a>>,
}

#[derive(Serialize)]
struct GroupMoves<'a> {
    group: &'a str,
    /// Newest last; `None` if the key has something else.
    moves: Option<Vec<Move>>,
}

/// Prints the moves. Returns whether all could be read.
pub(crate) fn show_history(
    config: &Config,
    wanted: &StatusOptions,
    place: &CommandContext<'_>,
) -> Result<bool, Error> {
    let mut names = Vec::from_iter(config.groups.iter().map(|group| group.name()));
    let picked = pick::named(&names, &wanted.groups).map_err(Error::NoSuchGroup)?;
    names.retain(|name| picked.is_empty() || picked.contains(name));
    let (moves, none) = match config.follow {
        Some(_) => (
            followed(&names)?,
            "no move since this host's follower was started",
        ),
        None => (stored(config, &names)?, "no move is on record"),
    };
    let groups = Vec::from_iter(
        names
            .into_iter()
            .zip(moves)
            .map(|(group, moves)| GroupMoves { group, moves }),
    );
    let is_whole = groups.iter().all(|group| group.moves.is_some());
    let layout = layout(place, wanted.wide);
    write(&match wanted.json {
        // Strings always serialise.
        true => serde_json::to_string_pretty(&Listing { groups }).unwrap_or_default() + "\n",
        false => Vec::from_iter(groups.iter().map(|group| table(group, none, layout))).join("\n"),
    })?;
    Ok(is_whole)
}

fn stored(config: &Config, groups: &[&str]) -> Result<Vec<Option<Vec<Move>>>, Error> {
    let runtime = runtime()?;
    let read = runtime.block_on(store::client(config)?.read_histories(groups));
    Ok(read?
        .into_iter()
        .map(|history| Some(history?.moves))
        .collect())
}

fn followed(groups: &[&str]) -> Result<Vec<Option<Vec<Move>>>, Error> {
    let directories = RuntimeDirectory::all(RuntimeDirectory::variable().as_deref());
    let moves = groups
        .iter()
        .map(|group| local::report(&directories, group).map(|report| Some(report.moves)));
    let why = "only a running follower knows the moves, and none answers; run this with sudo beside one, or see `patronictl history`";
    moves
        .collect::<Option<_>>()
        .ok_or_else(|| Error::Refused(why.to_owned()))
}

fn table(GroupMoves { group, moves }: &GroupMoves<'_>, none: &str, layout: Layout) -> String {
    let row = |moved: &Move| {
        let from = one_line(moved.from.as_deref().unwrap_or("-"));
        (
            [
                layout.with_ages(&one_line(&moved.at)),
                from,
                one_line(&moved.to),
                sentence(moved.why()),
            ],
            None,
        )
    };
    let body = match moves.as_deref() {
        None => format!(
            "  '{}' holds no history; the next move replaces it\n",
            history::key(group)
        ),
        Some([]) => format!("  {none}\n"),
        Some(moves) => aligned(
            ["WHEN", "FROM", "TO", "CAUSE"],
            &Vec::from_iter(moves.iter().map(row)),
            layout,
        ),
    };
    format!("{}\n\n{body}", layout.style.paint(Colour::Bold, group))
}
