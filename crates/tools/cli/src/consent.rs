//! The confirmation prompt that a profile can require before changes, shown once per invocation.

use std::io::{self, BufRead, Write};

use ottla_wire::common::escape;
use parking_lot::Mutex;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// No profile requires confirmation.
    #[default]
    Unasked,
    Expected,
    /// A change needed confirmation, and nobody could be asked.
    Missing,
    Given,
    Refused,
}

/// Whether the user has agreed to changes.
#[derive(Debug, Default)]
pub(crate) struct Consent {
    can_ask: bool,
    state: Mutex<State>,
}

impl Consent {
    /// `can_ask` is whether an interactive prompt is possible.
    pub(crate) fn new(can_ask: bool) -> Consent {
        Consent {
            can_ask,
            state: Mutex::default(),
        }
    }

    /// Records that the user has confirmed, with `--yes` or at one of the tool's own prompts.
    pub(crate) fn give(&self) {
        *self.state.lock() = State::Given;
    }

    pub(crate) fn expect_prompt(&self) {
        let mut state = self.state.lock();
        if *state == State::Unasked {
            *state = State::Expected;
        }
    }

    /// Records that a change was not made for lack of `--yes`.
    pub(crate) fn set_missing(&self) {
        *self.state.lock() = State::Missing;
    }

    pub(crate) fn is_missing(&self) -> bool {
        *self.state.lock() == State::Missing
    }

    /// Returns whether a prompt may still appear. A spinner would draw over it.
    pub(crate) fn may_prompt(&self) -> bool {
        *self.state.lock() == State::Expected
    }

    /// Prompts the user unless already answered. Returns an error if the request must not be sent.
    pub(crate) fn ask(&self, profile: &str) -> Result<(), String> {
        let mut state = self.state.lock();
        if matches!(*state, State::Unasked | State::Expected | State::Missing) {
            if !self.can_ask {
                *state = State::Missing;
                return Err(format!(
                    "profile '{profile}' requires confirmation; add --yes to proceed"
                ));
            }
            *state = if read_confirmation(profile).unwrap_or(false) {
                State::Given
            } else {
                State::Refused
            };
        }
        if *state == State::Given {
            Ok(())
        } else {
            Err("nothing was changed".to_owned())
        }
    }
}

fn read_confirmation(profile: &str) -> io::Result<bool> {
    write!(
        io::stderr(),
        "This changes '{}'. Continue? [y/N] ",
        escape::line(profile)
    )?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(is_yes(&answer))
}

pub(crate) fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}
