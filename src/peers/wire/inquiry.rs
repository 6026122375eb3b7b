//! Pure: the datagrams by which an operator's command asks whether the process that has led a group still runs.
//!
//! ```text
//!  0  magic "vipe"      6  the group
//!  4  version          14  nonce
//!  5  kind             22  end
//! ```
//!
//! They are not signed, because that leader's secret went from the store with its session. A forged answer only makes
//! the command refuse. An answer is as long as its question and is never answered, so nobody can amplify traffic by it.

use vip_core::election::peer::GroupId;

use super::{MAGIC, VERSION, put, take};

/// The length of a question and of an answer, in bytes.
pub(crate) const LENGTH: usize = 22;

const QUESTION: u8 = 9;
const ANSWER: u8 = 10;

/// The question whether the receiver has led a group. Only one that has answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inquiry {
    /// The group.
    pub group: GroupId,
    /// A random number, which the answer repeats.
    pub nonce: u64,
}

impl Inquiry {
    /// Reads a question. Returns `None` for anything else, an answer included.
    pub fn parse(mut bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes;
        let is_question = take(rest)? == MAGIC && take(rest)? == [VERSION, QUESTION];
        let group = GroupId(u64::from_be_bytes(take(rest)?));
        let nonce = u64::from_be_bytes(take(rest)?);
        (is_question && rest.is_empty()).then_some(Self { group, nonce })
    }

    /// Writes the question.
    pub fn question(self) -> [u8; LENGTH] {
        self.write(QUESTION)
    }

    /// Writes the answer.
    pub fn answer(self) -> [u8; LENGTH] {
        self.write(ANSWER)
    }

    fn write(self, kind: u8) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        let mut rest = &mut bytes[..];
        put(&mut rest, &MAGIC);
        put(&mut rest, &[VERSION, kind]);
        put(&mut rest, &self.group.0.to_be_bytes());
        put(&mut rest, &self.nonce.to_be_bytes());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_question_is_one() {
        let inquiry = Inquiry {
            group: GroupId(1),
            nonce: 2,
        };
        let question = inquiry.question();
        assert_eq!(
            &question,
            b"vipe\x01\x09\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02"
        );
        assert_eq!(Inquiry::parse(&question), Some(inquiry));
        assert_eq!(Inquiry::parse(&inquiry.answer()), None);
        assert_eq!(Inquiry::parse(&question[..LENGTH - 1]), None);
        assert_eq!(Inquiry::parse(&[&question[..], &[0]].concat()), None);
    }
}
