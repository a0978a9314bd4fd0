//! The operator's settings for the continuous balancer.

use std::time::Duration;

use crate::volume::DiskLimit;

/// How long a failure or skew must last before the balancer acts on it automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActionDelays {
    pub heal_after: Duration,
    pub even_after: Duration,
}

impl Default for ActionDelays {
    fn default() -> ActionDelays {
        ActionDelays {
            heal_after: Duration::from_secs(15 * 60),
            even_after: Duration::from_secs(10 * 60),
        }
    }
}

impl ActionDelays {
    /// The interval between balancer rounds while moves are running.
    pub const BUSY_ROUND_INTERVAL: Duration = Duration::from_secs(1);

    /// Returns the interval between balancer rounds while no moves are running.
    pub fn idle_interval(&self) -> Duration {
        (self.heal_after.min(self.even_after) / 4)
            .clamp(ActionDelays::BUSY_ROUND_INTERVAL, Duration::from_secs(30))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Starts no new moves, but finishes running ones.
    Off,
    /// Plans as in `Balance`, but starts no moves.
    Advise,
    /// Replaces lost replicas, frees space on full volumes and restores rack awareness.
    Heal,
    /// Like `Heal`, and also balances leaders and load.
    Balance,
}

impl Mode {
    pub const ALL: [Mode; 4] = [Mode::Off, Mode::Advise, Mode::Heal, Mode::Balance];

    pub fn name(self) -> &'static str {
        match self {
            Mode::Off => "off",
            Mode::Advise => "advise",
            Mode::Heal => "heal",
            Mode::Balance => "balance",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    pub mode: Mode,
    pub is_paused: bool,
    pub disk_limit: DiskLimit,
    /// The maximum number of concurrent moves per broker.
    pub max_moves: usize,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            mode: Mode::Balance,
            is_paused: false,
            disk_limit: DiskLimit::default(),
            max_moves: 5,
        }
    }
}

impl Rules {
    /// Returns whether moves may begin.
    pub fn allows_moves(&self) -> bool {
        matches!(self.mode, Mode::Heal | Mode::Balance) && !self.is_paused
    }
}

/// Splits a comma-separated list of topic regexes, except inside quantifiers such as `{1,3}`. Topic
/// names contain no commas.
pub fn excluded_topics(list: &str) -> Vec<&str> {
    let mut is_in_count = false;
    let parts = list.split(|character| {
        is_in_count = character == '{' || (is_in_count && character != '}');
        character == ',' && !is_in_count
    });
    parts.map(str::trim).collect()
}
