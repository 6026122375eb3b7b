//! Applier: checks which etcd members form a working cluster, by writing a random value and reading
//! it back from each.
//!
//! Only this site's machines have certificates from its CA. If a majority of them return the value,
//! they form one cluster, and no other cluster can have a quorum. Comparing cluster IDs would be
//! weaker, because a cluster bootstrapped again from the same files gets the same ID.

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use serde_json::json;

use crate::setup::etcd::{Etcd, cause};
use crate::setup::site::{JoinFile, Machine};

pub(super) struct QuorumCheck<'a> {
    join: &'a JoinFile,
    /// For each machine, the revision at which its member has the test value, or an error. The
    /// revision differs on a member whose data has diverged.
    revisions: Vec<Result<String, String>>,
}

impl<'a> QuorumCheck<'a> {
    pub(super) async fn run(join: &'a JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<Self> {
        let mut random = [0; 16];
        openssl::rand::rand_bytes(&mut random)?;
        let name = format!("vip-elector-repair/proof/{}", join.machine.name);
        let text = BASE64_STANDARD.encode(random);
        etcd.put(&name, &text).await?;
        let [key, value] = [&name, &text].map(|text| BASE64_STANDARD.encode(text));
        let read = async |machine| {
            let response = etcd
                .read(machine, &name)
                .await
                .map_err(|error| cause(&error))?;
            let entry = &response["kvs"][0];
            match entry["value"] == value {
                true => Ok(entry["mod_revision"].to_string()),
                false => Err("belongs to another etcd cluster".to_owned()),
            }
        };
        let revisions = join_all(join.site.machines.iter().map(read)).await;
        // Ignore a failed cleanup: a leftover key is harmless, and the next repair overwrites it.
        let _ = etcd.post("kv/deleterange", json!({"key": key})).await;
        Ok(Self { join, revisions })
    }

    /// Checks that this machine's member belongs to a majority that has the test value at the same
    /// revision.
    pub(super) fn with_this_machine(&self) -> anyhow::Result<()> {
        let majority = self.majority(|_| true)?;
        ensure!(
            majority.iter().any(|machine| self.is_own(machine)),
            "etcd does not work on this machine ({})",
            self.failures()
        );
        Ok(())
    }

    /// Checks that the other members alone form a majority with the test value at the same
    /// revision. Returns the site reduced to those machines.
    pub(super) fn without_this_machine(&self) -> anyhow::Result<JoinFile> {
        let mut confirmed = self.join.clone();
        confirmed.site.machines = self.majority(|machine| !self.is_own(machine))?;
        Ok(confirmed)
    }

    fn is_own(&self, machine: &Machine) -> bool {
        machine.address == self.join.machine.address
    }

    fn majority(&self, is_eligible: impl Fn(&Machine) -> bool) -> anyhow::Result<Vec<Machine>> {
        let machines = &self.join.site.machines;
        let mut agreeing_sets = self.revisions.iter().flatten().map(|revision| {
            let responses = machines.iter().zip(&self.revisions);
            let agreeing = responses
                .filter(|(machine, shown)| is_eligible(machine) && shown.as_ref() == Ok(revision));
            Vec::from_iter(agreeing.map(|(machine, _)| machine.clone()))
        });
        agreeing_sets
            .find(|set| set.len() * 2 > machines.len())
            .with_context(|| self.failures())
    }

    fn failures(&self) -> String {
        let responses = self.join.site.machines.iter().zip(&self.revisions);
        let failures = Vec::from_iter(responses.filter_map(|(machine, shown)| {
            Some(format!("{}: {}", machine.name, shown.as_ref().err()?))
        }));
        match failures.is_empty() {
            true => "too few machines have the same data".to_owned(),
            false => failures.join("; "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `shown` has one character per machine, this machine first: its revision, or `-` for no
    /// response. Returns whether this machine's member works, and whether it may be removed.
    fn evaluate(shown: &str) -> (bool, bool) {
        let machines = Vec::from_iter((1..=shown.len()).map(|number| json!({"name": format!("m{number}"), "address": format!("10.0.0.{number}"), "is_witness": false, "groups": []})));
        let site =
            json!({"format": 1, "token": "t", "etcd_port": 1, "machines": machines, "ca": ""});
        let join = json!({"machine": machines[0], "site": site, "certificate": "", "key": ""});
        let revision = |sign: char| {
            (sign != '-')
                .then(|| sign.to_string())
                .ok_or_else(String::new)
        };
        let check = QuorumCheck {
            join: &serde_json::from_value(join).unwrap(),
            revisions: shown.chars().map(revision).collect(),
        };
        (
            check.with_this_machine().is_ok(),
            check.without_this_machine().is_ok(),
        )
    }

    #[test]
    fn etcd_member_can_be_removed_only_if_majority_of_other_members_agree() {
        assert_eq!(["777", "7777-"].map(evaluate), [(true, true); 2]);
        assert_eq!(
            ["7", "77-", "767", "777-"].map(evaluate),
            [(true, false); 4]
        );
        assert_eq!(["-77", "677", "--777"].map(evaluate), [(false, true); 3]);
        assert_eq!(
            ["-", "-7", "-7-", "-67", "--77"].map(evaluate),
            [(false, false); 5]
        );
    }
}
