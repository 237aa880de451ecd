//! Scenario syntax for quotas and suspensions.

use super::state::ScenarioState;
use crate::common::rules::used;
use kanjo_types::Operation;
use kanjo_types::money::Reason;
use kanjo_types::quota::Resource;

pub fn resource(name: &str) -> Resource {
    let found = Resource::ALL.into_iter().find(|resource| resource.name() == name);
    found.unwrap_or_else(|| panic!("resource '{name}'"))
}

impl ScenarioState {
    /// Parses `sets quota tokens of alice to 5`, `suspends alice` or `resumes alice`.
    pub fn quota_operation(&mut self, text: &str) -> Operation {
        let reason = Reason { code: "FLOODING".to_owned(), reference: String::new() };
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["sets", "quota", name, "of", user, "to", limit] => Operation::SetQuota {
                user: self.user(user),
                resource: resource(name),
                limit: (limit != "default").then(|| limit.parse().unwrap()),
            },
            ["suspends", user] => Operation::SuspendUser { user: self.user(user), reason },
            ["resumes", user] => Operation::ResumeUser { user: self.user(user), reason },
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Checks `used: alice 2 schedules`.
    pub fn check_used(&mut self, user: &str, amount: &str, name: &str) {
        let user = self.user(user);
        let found = used(&self.chain().ledger, user).get(resource(name));
        assert_eq!(found.to_string(), amount, "{}: {name}", self.location);
    }
}
