//! Pure: parses keepalived's syntax into a tree of directives. It resolves `$NAME=` variables,
//! `@host` conditionals and `include`, and strips comments and passwords.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{io, mem};

use vip_base::encoding::decode;

use super::directive::{Directive, printable};
use super::notes::Difference;

/// The maximum total input size in bytes, including all included files and expanded variables.
pub(super) const MAX_BYTES: usize = 1024 * 1024;
const MAX_DIRECTIVES: usize = 20_000;
/// The maximum line length, which is four times keepalived's own limit.
const MAX_LINE_LENGTH: usize = 4096;
/// The maximum nesting depth of blocks, and of includes and variable expansions.
const MAX_DEPTH: usize = 16;

/// Filesystem access for the `include` directive.
pub(super) trait Files {
    /// Returns a file's content, which may be truncated if it exceeds [`MAX_BYTES`].
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Returns the sorted paths that match a glob `pattern`. A pattern without wildcards is
    /// returned even if the file does not exist.
    fn find(&mut self, directory: &Path, pattern: &str) -> io::Result<Vec<PathBuf>>;
}

/// The host for which `@host` conditionals are evaluated. Host names are truncated at the first
/// dot.
#[derive(Default)]
pub(super) struct Host {
    name: String,
    /// The names of all hosts given to `init`. They may differ from the system host names, which
    /// are what keepalived matches.
    site: Vec<String>,
    is_elsewhere: bool,
}

impl Host {
    pub(super) fn local(name: &str) -> Self {
        Self::of_site(name, &[], name)
    }

    pub(super) fn of_site(name: &str, site: &[&str], local: &str) -> Self {
        let short = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
        Self {
            name: short(name),
            site: site.iter().copied().map(short).collect(),
            is_elsewhere: short(name) != short(local),
        }
    }
}

/// Parses a `keepalived.conf`. Stops at the first syntax error, because the rest of the file cannot
/// be interpreted reliably.
pub(super) fn parse(
    path: &Path,
    bytes: &[u8],
    host: Host,
    files: Option<&mut dyn Files>,
) -> Result<Directive, String> {
    let mut parser = Parser {
        variables: [("_INSTANCE".to_owned(), host.name.clone())].into(),
        host,
        files,
        ..Parser::default()
    };
    let mut result = parser.file(path, bytes, 0);
    if result.is_ok()
        && let Some((_, at)) = parser.outer.pop()
    {
        parser.at = at;
        result = Err("this `{` is never closed; add the `}`".to_owned());
    }
    result.map_err(|why| printable(&format!("{}:{}: {why}", parser.at.0, parser.at.1)))?;
    parser.current.block.append(&mut parser.remarks);
    Ok(parser.current)
}

/// A file name and line number.
type Location = (Rc<str>, usize);

#[derive(Default)]
struct Parser<'a> {
    host: Host,
    files: Option<&'a mut dyn Files>,
    variables: BTreeMap<String, String>,
    at: Location,
    /// The block being parsed. `outer` is the stack of enclosing blocks, each with the location
    /// where its child block was opened.
    current: Directive,
    outer: Vec<(Directive, Location)>,
    /// Placeholder directives that carry the notes for `@host` and `include` lines, which produce
    /// no directive themselves.
    remarks: Vec<Directive>,
    bytes: usize,
    directives: usize,
}

impl Parser<'_> {
    fn file(&mut self, path: &Path, bytes: &[u8], depth: usize) -> Result<(), String> {
        let name = Rc::<str>::from(path.to_string_lossy());
        self.at = (name.clone(), 1);
        self.check_limits(bytes.len(), depth)?;
        let text = decode(bytes).unwrap_or_else(|| String::from_utf8_lossy(bytes));
        if text.contains('\0') {
            return Err("not a text file".to_owned());
        }
        let end = if text.contains('\n') { '\n' } else { '\r' };
        let mut lines = text.split(end).map(without_comment).zip(1..);
        while let Some((mut line, number)) = lines.next() {
            self.at = (name.clone(), number);
            // A trailing backslash continues the line only in a variable definition.
            while line.starts_with(['$', '@']) && line.ends_with('\\') {
                line.pop();
                line.push('\n');
                line.extend(lines.next().map(|next| next.0));
            }
            self.line(&line, path.parent().unwrap_or(path), depth)?;
        }
        Ok(())
    }

    fn line(&mut self, line: &str, directory: &Path, depth: usize) -> Result<(), String> {
        self.check_limits(0, depth)?;
        if line.len() > MAX_LINE_LENGTH {
            return Err("the line is too long for a keepalived.conf".to_owned());
        }
        let line = line.trim();
        let (first, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if let Some(name) = first
            .strip_prefix('@')
            .filter(|name| !name.contains(['@', '$']))
        {
            let named = name.trim_start_matches('^');
            let applies = (named == self.host.name) != name.starts_with('^');
            if !self.host.site.is_empty() && !self.host.site.iter().any(|host| host == named) {
                let text = format!(
                    "no --host is named {named}; if this line is for one of the hosts, use that name in --host"
                );
                self.remark(first)?.warn(Difference::Lost, &text);
            }
            let what = if applies { "imported" } else { "not imported" };
            let text = format!(
                "{what}, because this host is {}; import the file on each host",
                self.host.name
            );
            self.remark(first)?.note(&text);
            return self.line(if applies { rest } else { "" }, directory, depth + 1);
        }
        if let Some((name, value)) = line.strip_prefix('$').and_then(|rest| rest.split_once('='))
            && !name.is_empty()
            && name.chars().all(is_of_name)
        {
            self.variables
                .insert(name.to_owned(), value.trim().to_owned());
            return Ok(());
        }
        if let Some(text) = self.expanded(line, directory)? {
            return text
                .lines()
                .try_for_each(|line| self.line(line, directory, depth + 1));
        }
        match first.strip_prefix("include") {
            Some("" | "r" | "m" | "w" | "b" | "a") => {
                self.include(rest.trim().trim_matches('"'), directory, depth)
            }
            _ if line.starts_with('~') => {
                Err("`~SEQ` and `~LST` are not supported; expand them manually".to_owned())
            }
            _ => self.directives(line),
        }
    }

    /// Expands the variables in `line`. Returns `None` if that changes nothing.
    fn expanded(&mut self, line: &str, directory: &Path) -> Result<Option<String>, String> {
        let mut parts = line.split('$');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let variable = match part.strip_prefix('{') {
                Some(part) => part.split_once('}'),
                None => Some(part.split_at(part.find([' ', '\t', ',', ')']).unwrap_or(part.len()))),
            };
            let value = variable.and_then(|(name, rest)| match name {
                "_PWD" if directory.is_absolute() && !self.host.is_elsewhere => {
                    Some(format!("{}{rest}", directory.display()))
                }
                _ => Some(format!("{}{rest}", self.variables.get(name)?)),
            });
            self.check_limits(value.as_ref().map_or(0, String::len), 0)?;
            text += &value.unwrap_or_else(|| format!("${part}"));
        }
        Ok((text != line).then_some(text))
    }

    fn include(&mut self, pattern: &str, directory: &Path, depth: usize) -> Result<(), String> {
        if pattern.contains(['{', '$']) {
            return Err(format!(
                "include: `{pattern}` contains a placeholder or braces; list the file names explicitly"
            ));
        }
        let paths = self.files()?.find(directory, pattern);
        let paths =
            paths.map_err(|error| format!("include: cannot search for {pattern}: {error}"))?;
        if self.host.is_elsewhere && (paths.is_empty() || pattern.starts_with('/')) {
            self.remark("include")?.warn(Difference::Lost, &format!("{pattern} was resolved on this machine, not on keepalived's host; copy each host's included files next to its keepalived.conf, and use relative paths"));
        } else if paths.is_empty() {
            self.remark("include")?.warn(Difference::Lost, &format!("no file matches {pattern}; if such files exist on keepalived's host, run the import there"));
        }
        let at = self.at.clone();
        for path in paths {
            let bytes = self.files()?.read(&path);
            let bytes = bytes
                .map_err(|error| format!("include: cannot read {}: {error}", path.display()))?;
            self.file(&path, &bytes, depth + 1)?;
            self.at = at.clone();
        }
        Ok(())
    }

    fn files(&mut self) -> Result<&mut dyn Files, String> {
        Ok(*self
            .files
            .as_mut()
            .ok_or("include: not supported for this input")?)
    }

    fn directives(&mut self, mut rest: &str) -> Result<(), String> {
        while !rest.is_empty() {
            let words = words(&mut rest)?;
            if !words.is_empty() {
                let directive = self.directive(words)?;
                self.current.block.push(directive);
            }
            if rest.starts_with('{') {
                let inner = self
                    .current
                    .block
                    .pop()
                    .ok_or("this `{` follows no directive")?;
                self.outer
                    .push((mem::replace(&mut self.current, inner), self.at.clone()));
                self.check_limits(0, self.outer.len())?;
            } else if rest.starts_with('}') {
                let (outer, _) = self
                    .outer
                    .pop()
                    .ok_or("this `}` has no matching `{`; remove it, or add the `{`")?;
                let inner = mem::replace(&mut self.current, outer);
                self.current.block.push(inner);
            }
            rest = rest.get(1..).unwrap_or_default();
        }
        Ok(())
    }

    fn remark(&mut self, name: &str) -> Result<&Directive, String> {
        let (remark, position) = (self.directive(vec![name.to_owned()])?, self.remarks.len());
        self.remarks.push(remark);
        Ok(self.remarks[position].take(1))
    }

    fn directive(&mut self, words: Vec<String>) -> Result<Directive, String> {
        self.directives += 1;
        self.check_limits(0, 0)?;
        let (file, line) = self.at.clone();
        Ok(Directive::new(file, line, self.directives, words))
    }

    fn check_limits(&mut self, bytes: usize, depth: usize) -> Result<(), String> {
        self.bytes += bytes;
        if depth > MAX_DEPTH {
            Err("nested too deeply; look for a missing `}`, or a file or variable that contains itself".to_owned())
        } else if self.bytes > MAX_BYTES || self.directives > MAX_DIRECTIVES {
            Err(format!(
                "too large: the limit is 1 MiB and {MAX_DIRECTIVES} directives, after expanding includes and variables"
            ))
        } else {
            Ok(())
        }
    }
}

/// Strips a comment, which starts with `#` or `!` unless that is inside double quotes or escaped by
/// a backslash.
fn without_comment(line: &str) -> String {
    let (mut text, mut is_quoted) = (String::new(), false);
    let mut letters = line.trim_start_matches('\u{feff}').chars().peekable();
    while let Some(letter) = letters.next() {
        is_quoted ^= letter == '"';
        match letter {
            '#' | '!' if !is_quoted => break,
            '\\' if !is_quoted && matches!(letters.peek(), Some('#' | '!')) => {
                text.extend(letters.next())
            }
            '\\' => text.extend([letter].into_iter().chain(letters.next())),
            _ => text.push(letter),
        }
    }
    text.trim().to_owned()
}

/// Consumes the words of one directive from `rest`, up to a brace or the end of the line. Passwords
/// are dropped.
fn words(rest: &mut &str) -> Result<Vec<String>, String> {
    let (mut words, mut is_secret) = (Vec::new(), false);
    loop {
        *rest = rest.trim_start();
        if rest.is_empty() || (rest.starts_with(['{', '}']) && placeholder(rest).is_none()) {
            return Ok(words);
        }
        let word = word(rest, true).ok_or("a quote is never closed")?;
        if is_secret {
            continue;
        }
        is_secret = word == "auth_pass" || (word == "password" && words.is_empty());
        words.push(word);
        *rest = rest.trim_start();
        // Skip an unquoted password without tokenizing it, since it may contain a brace or a single
        // quote.
        if is_secret && !rest.starts_with('"') && placeholder(rest).is_none() {
            let password = rest.split(char::is_whitespace).next().unwrap_or_default();
            *rest = &rest[password.trim_end_matches('}').len()..];
        }
    }
}

/// Consumes one word from `rest`, and removes its quotes.
///
/// keepalived splits text into words twice: first the config line, and then a script command within
/// that line. `is_line` selects the first pass, which keeps backslashes.
///
/// Returns `None` for an unclosed quote, or if a command has a special escape such as `\n`. The
/// meaning of such an escape depends on keepalived's version, because versions up to 2.3.0 resolve
/// it in both passes.
pub(super) fn word(rest: &mut &str, is_line: bool) -> Option<String> {
    let (mut word, mut quote) = (String::new(), None);
    loop {
        if is_line
            && quote.is_none()
            && let Some(whole) = placeholder(rest)
        {
            word += whole;
            *rest = &rest[whole.len()..];
            continue;
        }
        let mut letters = rest.chars();
        match (letters.next(), quote) {
            (None, _) => return quote.is_none().then_some(word),
            (Some(letter), None)
                if letter.is_whitespace() || (is_line && "{}".contains(letter)) =>
            {
                return Some(word);
            }
            (Some('\\'), _) if is_line => word.extend(['\\'].into_iter().chain(letters.next())),
            (Some('\\'), _) => word.push(match letters.next()? {
                '"' | '\'' | '\\' | ' ' | '\t' | '0'..='7' => return None,
                'a' | 'b' | 'c' | 'E' | 'f' | 'n' | 'r' | 't' | 'v' | 'x' => return None,
                other => other,
            }),
            (Some('\''), None) if is_line && !letters.as_str().contains('\'') => word.push('\''),
            (Some(quote_char @ ('"' | '\'')), None) => quote = Some(quote_char),
            (letter, _) if letter == quote => quote = None,
            (Some(letter), _) => word.push(letter),
        }
        *rest = letters.as_str();
    }
}

/// Returns the template placeholder, such as `{{ name }}`, at the start of `text`. Its braces must
/// not be parsed as a block.
pub(super) fn placeholder(text: &str) -> Option<&str> {
    let end = match text.as_bytes() {
        [b'{', b'{', ..] => "}}",
        [b'{', b'%', ..] => "%}",
        [b'$', b'{', ..] => "}",
        [b'<', ..] => ">",
        _ => return None,
    };
    let near = (0..=text.len().min(200))
        .rev()
        .find_map(|length| text.get(..length))?;
    let near = &near[..=near.rfind(end.chars().next_back()?)?];
    Some(&near[..near.find(end)? + end.len()])
}

fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}
