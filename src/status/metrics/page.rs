//! Pure: writes metric declarations and samples in the Prometheus text formats.

use std::fmt::{self, Write as _};

use super::Format;
use crate::status::counters::{BUCKETS, Histogram};

/// The name and the value of a label.
pub(super) type Label<'a> = (&'a str, &'a str);

/// A metrics response that is being built. Each sample belongs to the metric that was declared
/// last.
pub(super) struct Page {
    text: String,
    format: Format,
    /// The metric name for the following samples.
    name: String,
}

impl Page {
    pub(super) const fn new(format: Format) -> Self {
        Self {
            text: String::new(),
            format,
            name: String::new(),
        }
    }

    /// Returns the whole text.
    pub(super) fn finish(mut self) -> String {
        if self.format == Format::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }

    pub(super) fn gauge(&mut self, name: &str, help: &str) {
        self.declare(name, "gauge", help);
    }

    /// Declares a counter. Pass `name` without the suffix `_total`, which is added to each sample.
    pub(super) fn counter(&mut self, name: &str, help: &str) {
        let total = format!("{name}_total");
        match self.format {
            Format::OpenMetrics => self.declare(name, "counter", help),
            Format::Text => self.declare(&total, "counter", help),
        }
        self.name = total;
    }

    pub(super) fn declare(&mut self, name: &str, kind: &str, help: &str) {
        let _ = write!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        name.clone_into(&mut self.name);
    }

    pub(super) fn sample<'a>(
        &mut self,
        labels: impl IntoIterator<Item = Label<'a>>,
        value: impl fmt::Display,
    ) {
        self.line("", labels, value);
    }

    fn line<'a>(
        &mut self,
        suffix: &str,
        labels: impl IntoIterator<Item = Label<'a>>,
        value: impl fmt::Display,
    ) {
        let _ = write!(self.text, "{}{suffix}", self.name);
        let mut open = '{';
        for (label, text) in labels {
            let _ = write!(self.text, "{open}{label}=\"{}\"", escaped(text));
            open = ',';
        }
        let close = if open == ',' { "}" } else { "" };
        let _ = writeln!(self.text, "{close} {value}");
    }

    /// Writes the samples of a histogram, each with the label `of`, if there is one.
    pub(super) fn histogram(&mut self, of: Option<Label<'_>>, histogram: &Histogram) {
        let bounds = BUCKETS.map(|bound| bound.to_string());
        let bounds = bounds.iter().map(String::as_str).chain(["+Inf"]);
        let mut total = 0;
        for (bound, count) in bounds.zip(histogram.cumulative()) {
            let labels = of.into_iter().chain([("le", bound)]);
            self.line("_bucket", labels, count);
            total = count;
        }
        let sum = histogram.sum().as_secs_f64();
        self.line("_sum", of, sum);
        self.line("_count", of, total);
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}
