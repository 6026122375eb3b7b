//! Fuzzes the Consul client, by giving arbitrary responses to each call of the election and the
//! health watch.
//!
//! The first byte of an input selects the call. The responses follow, separated by lines `--`, and
//! the last one is repeated as needed. The first line of a response has its status, its
//! `X-Consul-Index`, and any third word to mark it as filtered by ACLs. The rest is its body.

pub(crate) mod agent;

use vip_core::election::call::{Call, Change, Failure, FailureKind};
use vip_core::election::session::SessionId;
use vip_store::connection::Published;
use vip_store::consul::ConsulGroup;

use self::agent::{Agent, TIMEOUT};
use crate::election::{LONGEST_LOCK_DELAY, assert_answer, binding_settings, calls};
use crate::text::{assert_line, assert_name};

/// The session IDs of this host and of a successor, as they appear in the seed corpus.
const OURS: &str = "11111111-1111-4111-8111-111111111111";
const THEIRS: &str = "22222222-2222-4222-8222-222222222222";

pub(crate) fn take(input: &[u8]) {
    let Some((&choice, answers)) = input.split_first() else {
        return;
    };
    let answers = agent::answers(answers);
    let responses: Vec<u8> = answers.concat();
    Agent::with(|agent| {
        agent.answer_with(answers);
        match choice {
            b'A'..=b'Z' => read_state(agent, choice),
            _ => elect(
                agent,
                calls(choice, [OURS, THEIRS].map(SessionId::new)),
                &responses,
            ),
        }
    });
}

/// Makes one of the election's store calls, and checks its result.
fn elect(agent: &Agent, call: Call, responses: &[u8]) {
    let binding = ConsulGroup::new(agent.client(), binding_settings(), Published::default());
    let (answer, took) = agent.run(binding.call(call.clone(), TIMEOUT));
    assert!(took <= TIMEOUT * 2, "{call:?} took {took:?}");
    let names_our_session = responses
        .windows(OURS.len())
        .any(|window| window == OURS.as_bytes());
    match answer {
        Err(failure) => assert_failure(&failure),
        Ok(answer) => {
            let confirms = matches!(
                call,
                Call::RenewSession(_)
                    | Call::Change(Change::Acquire { .. })
                    | Call::Change(Change::Restore(_))
                    | Call::Change(Change::RegisterCandidate(_) | Change::RegisterDemoted(..))
            );
            assert!(
                !confirms || names_our_session,
                "{call:?} is done, and nobody said so"
            );
            assert_answer(&answer);
        }
    }
}

/// Makes one of the store calls outside the election, and checks its result.
fn read_state(agent: &Agent, choice: u8) {
    let client = agent.client();
    match choice {
        b'A' => match agent.run(client.agent_node(TIMEOUT)).0 {
            Ok(node) => assert_name(&node),
            Err(failure) => assert_failure(&failure),
        },
        b'B' => match agent.run(client.node_of_checks(TIMEOUT)).0 {
            Ok(Some(node)) => assert_name(&node),
            Ok(None) => {}
            Err(failure) => assert_failure(&failure),
        },
        b'C' => match agent.run(client.sessions(None, TIMEOUT)).0 {
            Ok(sessions) => {
                for session in sessions {
                    assert_name(session.id.as_str());
                    assert_name(&session.node);
                    assert!(session.lock_delay <= LONGEST_LOCK_DELAY);
                }
            }
            Err(failure) => assert_failure(&failure),
        },
        _ => match agent.run(client.node_checks("n", 7, TIMEOUT, TIMEOUT)).0 {
            Ok(seen) => assert!(seen.index > 0),
            Err(failure) => assert_failure(&failure),
        },
    }
}

fn assert_failure(failure: &Failure) {
    assert_line(&failure.message, 1100);
    let absent = [FailureKind::Held, FailureKind::LockDelayed].contains(&failure.kind);
    assert!(!absent || failure.message.contains("rolled back the transaction"));
}
