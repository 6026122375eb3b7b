//! Pure: what was never filled in in a configuration file.

/// Returns whether a text still contains placeholders of an Ansible, Salt or Helm template.
pub(super) fn is_template(text: &str) -> bool {
    let begins = text.find("{{").or_else(|| text.find("{%"));
    begins.is_some_and(|at| text[at..].contains("}}") || text[at..].contains("%}"))
}
