//! Pure: the Consul Enterprise namespace and partition to which requests are sent.

/// The namespace and the partition in which Consul Enterprise keeps our data; where one is `None`,
/// Consul uses its default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tenancy {
    pub(super) namespace: Option<String>,
    pub(super) partition: Option<String>,
}

impl Tenancy {
    /// Returns both as query parameters.
    pub(super) fn query(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let named = [("ns", &self.namespace), ("partition", &self.partition)];
        named
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.as_deref()?)))
    }
}
