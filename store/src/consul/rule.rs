//! Pure: a rule of an ACL policy.

use std::fmt;

/// One rule. Its `Display` text is HCL, on one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    resource: &'static str,
    name: String,
    access: &'static str,
}

impl Rule {
    /// The rule that allows reading the raft configuration. Its resource has no names.
    pub const READ_OPERATOR: Self = Self {
        resource: "operator",
        name: String::new(),
        access: "read",
    };

    /// Returns a rule that allows reading. The kind of `resource` decides whether `name` is a full
    /// name or a prefix.
    pub fn read(resource: &'static str, name: impl Into<String>) -> Self {
        Self {
            resource,
            name: name.into(),
            access: "read",
        }
    }

    /// Returns the kind of resource, which is the first word of the rule.
    pub fn resource(&self) -> &'static str {
        self.resource
    }

    /// Returns the name or prefix of the resource.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a rule that allows writing and reading.
    pub fn write(resource: &'static str, name: impl Into<String>) -> Self {
        Self {
            access: "write",
            ..Self::read(resource, name)
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            resource,
            name,
            access,
        } = self;
        if *self == Self::READ_OPERATOR {
            return write!(f, "{resource} = \"{access}\"");
        }
        let name = name.replace('\\', "\\\\").replace('"', "\\\"");
        write!(f, "{resource} \"{name}\" {{ policy = \"{access}\" }}")
    }
}
