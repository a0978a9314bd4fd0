//! Estimates the cost of a regex match, in validation steps (see `meter`).

use std::sync::OnceLock;

use fancy_regex::{Assertion, Expr, Regex, RegexBuilder};

use super::meter::charge_steps;
use crate::limits;

/// The number of active regex positions that cost one step per byte. The engine rarely has to track
/// them individually.
const POSITIONS_PER_STEP: usize = 4;
/// With fewer active positions than this, a match costs about as much as reading the string.
const MAX_CHEAP_POSITIONS: usize = 8;
/// The bytes per step for a scan that does not track individual positions.
const SCAN_BYTES_PER_STEP: usize = 64;
/// The increasing backtrack limits that are tried before the validator's own.
const BACKTRACK_LIMITS: [usize; 3] = [64, 1_024, 16_384];

pub(super) struct MatchCost {
    /// The maximum number of regex positions that are active for one input byte.
    places: usize,
    /// Whether the pattern can read the rest of the string again for each byte.
    rescans: bool,
    /// For a backtracking pattern: its source, and one compiled regex per [`BACKTRACK_LIMITS`]
    /// entry.
    backtracking: Option<(String, [OnceLock<Option<Regex>>; 3])>,
}

impl MatchCost {
    pub(super) fn new(pattern: &str, mut tree: Expr) -> MatchCost {
        let backtracking =
            needs_backtracking(&tree).then(|| (pattern.to_owned(), Default::default()));
        drop_optional_end(&mut tree);
        let extent = estimate_cost(&tree, if is_anchored(&tree) { 1 } else { usize::MAX });
        MatchCost {
            places: extent.places,
            rescans: extent.rescans,
            backtracking,
        }
    }

    /// Returns whether a match costs about as much as reading the string.
    pub(super) fn is_cheap(&self) -> bool {
        self.places < MAX_CHEAP_POSITIONS && self.backtracking.is_none()
    }

    /// Charges the cost of a match, and returns whether any budget is left.
    pub(super) fn pay(&self, text: &str) -> bool {
        let scan = 1 + text.len() / SCAN_BYTES_PER_STEP;
        let rescans = if self.rescans {
            scan.saturating_mul(text.len())
        } else {
            0
        };

        if !charge_steps(1 + self.places.saturating_mul(text.len()) / POSITIONS_PER_STEP)
            || !charge_steps(rescans)
        {
            return false;
        }

        let Some((pattern, compiled)) = &self.backtracking else {
            return true;
        };

        // The engine does not report its backtrack count, so try increasing limits to estimate it.
        for (limit, regex) in BACKTRACK_LIMITS.into_iter().zip(compiled) {
            if !charge_steps(limit.saturating_mul(scan)) {
                return false;
            }

            let regex = regex.get_or_init(|| {
                RegexBuilder::new(pattern)
                    .backtrack_limit(limit)
                    .build()
                    .ok()
            });

            if regex
                .as_ref()
                .is_some_and(|regex| regex.is_match(text).is_ok())
            {
                return true;
            }
        }

        charge_steps(limits::JSON_BACKTRACKS.saturating_mul(scan))
    }
}

fn needs_backtracking(expr: &Expr) -> bool {
    match expr {
        Expr::Empty | Expr::Any { .. } | Expr::Literal { .. } | Expr::Delegate { .. } => false,
        Expr::Assertion(
            Assertion::StartText
            | Assertion::EndText
            | Assertion::StartLine { .. }
            | Assertion::EndLine { .. },
        ) => false,
        Expr::Concat(_) | Expr::Alt(_) | Expr::Group(_) | Expr::Repeat { .. } => {
            expr.children_iter().any(needs_backtracking)
        }
        _ => true,
    }
}

fn is_anchored(expr: &Expr) -> bool {
    match expr {
        Expr::Assertion(Assertion::StartText) => true,
        Expr::Concat(_) | Expr::Group(_) => expr.children_iter().next().is_some_and(is_anchored),
        Expr::Alt(branches) => branches.iter().all(is_anchored),
        _ => false,
    }
}

/// Drops optional trailing repetitions: a search for `.{1,5000}` ends at the first character.
fn drop_optional_end(expr: &mut Expr) {
    match expr {
        Expr::Repeat { lo, hi, .. } => *hi = *lo,
        Expr::Concat(parts) => parts.last_mut().into_iter().for_each(drop_optional_end),
        _ => {}
    }
}

/// The length range of a subexpression, and its contribution to the matching cost.
#[derive(Clone, Copy, Default)]
struct SubexprCost {
    shortest: usize,
    longest: usize,
    places: usize,
    rescans: bool,
}

impl SubexprCost {
    /// Returns the number of possible end offsets, given `starts` possible start offsets.
    fn ends(self, starts: usize) -> usize {
        starts.saturating_add(self.longest.saturating_sub(self.shortest))
    }
}

/// `starts` is the number of offsets at which the subexpression can begin. If it is 1, only one of
/// the 5,000 positions of `.{5000}` is active at a time.
fn estimate_cost(expr: &Expr, starts: usize) -> SubexprCost {
    match expr {
        Expr::Any { .. } | Expr::Literal { .. } | Expr::Delegate { .. } => SubexprCost {
            shortest: 1,
            longest: 1,
            places: 1,
            rescans: false,
        },
        Expr::Backref { .. } => SubexprCost {
            shortest: 0,
            longest: usize::MAX,
            places: 1,
            rescans: starts > 1,
        },
        Expr::LookAround(inner, _) => {
            let inner = estimate_cost(inner, 1);
            let rescans = inner.rescans || starts > 1 && inner.longest > SCAN_BYTES_PER_STEP;
            SubexprCost {
                shortest: 0,
                longest: 0,
                places: inner
                    .places
                    .saturating_mul(starts.min(inner.longest).min(SCAN_BYTES_PER_STEP)),
                rescans,
            }
        }
        Expr::Alt(branches) => {
            let either = |one: SubexprCost, other: SubexprCost| SubexprCost {
                shortest: one.shortest.min(other.shortest),
                longest: one.longest.max(other.longest),
                places: one.places.saturating_add(other.places),
                rescans: one.rescans || other.rescans,
            };
            branches
                .iter()
                .map(|branch| estimate_cost(branch, starts))
                .reduce(either)
                .unwrap_or_default()
        }
        Expr::Repeat { child, lo, hi, .. } => {
            let once = estimate_cost(child, if *hi > 1 { usize::MAX } else { starts });
            let copies = if *hi == usize::MAX { *lo } else { *hi }.max(1);
            let candidates = if once.shortest == once.longest {
                copies.min(starts)
            } else {
                copies
            };
            let shortest = once.shortest.saturating_mul(*lo);
            let longest = once.longest.saturating_mul(*hi);
            SubexprCost {
                shortest,
                longest,
                places: once.places.saturating_mul(candidates),
                rescans: once.rescans,
            }
        }
        _ => {
            let mut whole = SubexprCost::default();
            let mut widest = 0;
            for part in expr.children_iter() {
                let part = estimate_cost(part, whole.ends(starts));
                widest = part.places.max(widest);
                whole = SubexprCost {
                    shortest: whole.shortest.saturating_add(part.shortest),
                    longest: whole.longest.saturating_add(part.longest),
                    places: whole.places.saturating_add(part.places),
                    rescans: whole.rescans || part.rescans,
                };
            }

            SubexprCost {
                places: whole.places.min(widest.saturating_mul(whole.ends(starts))),
                ..whole
            }
        }
    }
}
