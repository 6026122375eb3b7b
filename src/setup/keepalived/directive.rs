//! Pure: a parsed keepalived directive, which tracks how much of it was converted. The final report
//! lists everything that was not, so that nothing is dropped silently.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;

use vip_store::text::is_unprintable;

use super::notes::{Difference, Note};
use crate::config::keepalived::advice;

/// Name prefixes of the directives that can be dropped safely, because they concern only VRRP or
/// keepalived itself, or have no effect unless another directive refers to them.
const HARMLESS: &str = "accept advert_int auth debug enable_script_security garp_ global_tracking gna_ init_fail lvs_id \
    max_auto_priority mcast_ notification_email router_id script_user smtp_connect_timeout smtp_server \
    sync_group_tracking_weight unicast_ version vrrp_garp_ vrrp_gna_ vrrp_mcast_ vrrp_script vrrp_skip_check_adv_addr \
    vrrp_track_ vrrp_version";

/// One line of a `keepalived.conf`, with the block that follows it. The root directive represents
/// the whole file, and has no words.
#[derive(Default)]
pub(super) struct Directive {
    pub(super) words: Vec<String>,
    pub(super) block: Vec<Self>,
    file: Rc<str>,
    line: usize,
    /// The directive's position in the order in which keepalived reads the file and its includes.
    pub(super) order: usize,
    /// How many of the leading `words` have been converted or explained in a note.
    taken: Cell<usize>,
    notes: RefCell<BTreeSet<(Option<Difference>, String)>>,
    problems: RefCell<BTreeSet<String>>,
}

impl Directive {
    pub(super) fn new(file: Rc<str>, line: usize, order: usize, words: Vec<String>) -> Self {
        Self {
            order,
            words,
            file,
            line,
            ..Self::default()
        }
    }

    /// Returns the word at `position`, or an empty string if there is none.
    pub(super) fn word(&self, position: usize) -> &str {
        self.words.get(position).map_or("", String::as_str)
    }

    /// Marks the first `words` words of this keepalived directive as handled by the import, so that
    /// they are not reported as unused.
    pub(super) fn take(&self, words: usize) -> &Self {
        self.taken.set(self.taken.get().max(words));
        self
    }

    pub(super) fn all(&self, name: &'static str) -> impl DoubleEndedIterator<Item = &Self> {
        self.block.iter().filter(move |line| line.word(0) == name)
    }

    /// Returns the directives inside all child blocks called `name`.
    pub(super) fn inside(&self, name: &'static str) -> impl Iterator<Item = &Self> {
        self.all(name).flat_map(|line| &line.take(1).block)
    }

    /// Returns the last child directive called `name`, which overrides earlier ones. The earlier
    /// ones get a note that they were left out.
    pub(super) fn last(&self, name: &'static str) -> Option<&Self> {
        let mut all = self.all(name);
        let last = all.next_back();
        all.for_each(|line| line.skip_with_note("a later line overrides it"));
        last
    }

    /// Consumes the required word at `position`. Reports a problem and returns `None` if it is
    /// missing, a placeholder or unreadable.
    pub(super) fn value(&self, position: usize) -> Option<&str> {
        match self.take(position + 1).word(position) {
            "" => self.refuse("a value is missing"),
            word if is_placeholder(word) => self.refuse_placeholder(word),
            word if word.contains(is_unreadable) => {
                self.refuse("the value is not plain UTF-8 text; retype it")
            }
            word => return Some(word),
        }
        None
    }

    /// Consumes the word at `position` and parses it with `read`. On failure, reports that the word
    /// is not `what`.
    pub(super) fn parsed<T>(
        &self,
        position: usize,
        what: &str,
        read: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let word = self.value(position)?;
        let value = read(word);
        if value.is_none() {
            self.refuse(&format!(
                "`{word:.80}` is not {what}; if it is a placeholder, fill it in"
            ));
        }
        value
    }

    pub(super) fn number(&self, position: usize, range: RangeInclusive<i64>) -> Option<i64> {
        let what = format!("a number from {} to {}", range.start(), range.end());
        self.parsed(position, &what, |word| {
            word.parse().ok().filter(|number| range.contains(number))
        })
    }

    /// Consumes the directive's value, a duration in seconds, and returns it in milliseconds.
    pub(super) fn time(&self) -> Option<i64> {
        self.parsed(1, "a number of seconds", |word| {
            let seconds = word
                .parse::<f64>()
                .ok()
                .filter(|seconds| (0.0..1e9).contains(seconds));
            Some((seconds? * 1000.0).round() as i64)
        })
    }

    pub(super) fn note(&self, text: &str) {
        self.notes.borrow_mut().insert((None, text.to_owned()));
    }

    /// Records a warning that vip-elector will behave differently from keepalived.
    pub(super) fn warn(&self, difference: Difference, text: &str) {
        self.notes
            .borrow_mut()
            .insert((Some(difference), text.to_owned()));
    }

    /// Drops the directive with a warning, because its effect is lost. `why` explains the reason.
    pub(super) fn skip_with_warning(&self, why: &str) {
        self.take(usize::MAX)
            .warn(Difference::Lost, &format!("not imported: {why}"));
    }

    /// Drops the directive with a note, because it is not needed. `why` explains the reason.
    pub(super) fn skip_with_note(&self, why: &str) {
        self.take(usize::MAX).note(&format!("not imported: {why}"));
    }

    pub(super) fn refuse(&self, why: &str) {
        self.problems.borrow_mut().insert(why.to_owned());
    }

    pub(super) fn refuse_placeholder(&self, word: &str) {
        // Cut the placeholder at the first quote, because a template expression may contain a
        // password as a literal or default.
        let name = word.split(['"', '\'']).next().unwrap_or_default();
        self.refuse(&format!("`{name:.80}` is a placeholder; fill it in"));
    }

    /// Returns the notes and the problems of all directives in this block, in file order.
    pub(super) fn report(&self) -> (Vec<Note>, Vec<String>) {
        let (mut notes, mut problems) = (Vec::new(), Vec::new());
        self.collect(&mut notes, &mut problems);
        (notes, problems)
    }

    fn collect(&self, notes: &mut Vec<Note>, problems: &mut Vec<String>) {
        let is_list = ["virtual_", "track_", "group"]
            .iter()
            .any(|start| self.word(0).starts_with(start));
        for line in &self.block {
            line.report_unused_words();
            let name = if is_list { self.name() } else { line.name() };
            let location = printable(&format!("{}:{}: {name:.40}", line.file, line.line));
            notes.extend(
                line.notes
                    .take()
                    .into_iter()
                    .map(|(difference, text)| Note {
                        difference,
                        location: location.clone(),
                        text: printable(&text),
                    }),
            );
            problems.extend(
                line.problems
                    .take()
                    .iter()
                    .map(|why| format!("{location}: {}", printable(why))),
            );
            if line.taken.get() > 0 {
                line.collect(notes, problems);
            }
        }
    }

    /// Tells the operator about any part of this keepalived directive that the import has not
    /// handled.
    ///
    /// A directive that is known to be harmless to drop gets a note. An unknown directive, or extra
    /// words after a known one, get a warning. An unfilled template placeholder is an error.
    fn report_unused_words(&self) {
        let (name, advice) = (self.name(), self.advice());
        match self.taken.get() {
            0 if is_placeholder(self.word(0)) => self.refuse_placeholder(self.word(0).split('=').next().unwrap_or_default()),
            0 if HARMLESS.split(' ').any(|start| name.starts_with(start)) => {
                self.note(&format!("not imported: {}", advice.unwrap_or("it is not needed")));
            }
            0 => {
                let advice = advice.unwrap_or("vip-elector has no equivalent; check that you do not need it");
                self.warn(Difference::Lost, &format!("no `{name:.40}` is imported: {advice}"));
            }
            taken if taken < self.words.len() => self.warn(Difference::Lost, &format!("not imported from word {} on: put each directive on its own line, and each command in quotes", taken + 1)),
            _ => {}
        }
    }

    /// Returns the directive's keyword for messages. Anything after the keyword is cut off, because
    /// it could be a secret.
    fn name(&self) -> &str {
        let mut parts = self
            .word(0)
            .split(|letter: char| !letter.is_ascii_alphanumeric() && !"_-@^".contains(letter));
        parts
            .next()
            .filter(|part| !part.is_empty())
            .unwrap_or("this line")
    }

    fn advice(&self) -> Option<&str> {
        Some(match self.name() {
            "vrrp_script" if self.words.len() == 1 => {
                "the block has no name; give it the name used in `track_script`"
            }
            "vrrp_script" | "vrrp_track_process" => "no instance uses it",
            "track_file" | "track_bfd" => {
                "the VIP stays on a host even if this check fails; replace the check with a `health-command`"
            }
            name => advice(name)?.import_note,
        })
    }
}

/// Formats milliseconds as a duration for a config file, such as `2s` or `1500ms`.
pub(super) fn duration(time: i64) -> String {
    if time % 1000 == 0 {
        format!("{}s", time / 1000)
    } else {
        format!("{time}ms")
    }
}

/// Escapes characters that could end a YAML comment or move a terminal's cursor.
pub(super) fn printable(text: &str) -> String {
    let mut plain = String::new();
    for letter in text.chars() {
        if is_unreadable(letter) || is_unprintable(letter) {
            plain.extend(letter.escape_default())
        } else {
            plain.push(letter)
        }
    }
    plain
}

pub(super) fn is_unreadable(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{feff}' | '\u{fffd}'..='\u{ffff}')
}

pub(super) fn is_placeholder(word: &str) -> bool {
    word.contains(['$', '{', '<', '%']) || word.starts_with('@') || word.starts_with("__")
}
