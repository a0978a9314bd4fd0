//! Finds the differences between a writer's schema (`old`) and a reader's (`new`).
//!
//! Each pair of `$ref` targets is compared once per round. Recursive or too deeply nested pairs are
//! assumed compatible unless an earlier round found otherwise. Rounds repeat to a fixed point.

mod containers;

use std::collections::{HashMap, VecDeque};
use std::mem::discriminant;

use fancy_regex::Regex;

use crate::compatibility::Policy;
use crate::json::assertions;
use crate::json::graph::{Combination, Combinator, Graph, Node, NodeId, NodeKind, Type};
use crate::json::report::{Breakage, Change, Finding, PathStep, Report, SubschemaDiff};
use crate::limits;
use crate::model::SchemaError;

type OutcomeId = usize;
const NO_DIFFERENCE: OutcomeId = 0;

pub(super) fn compare<'a>(
    old: &'a Graph,
    new: &'a Graph,
    policy: Policy,
) -> Result<Report<'a>, SchemaError> {
    let mut run = Comparison {
        old,
        new,
        is_reversed: false,
        policy,
        outcomes: vec![SubschemaDiff::default()],
        known: HashMap::new(),
        broken: HashMap::new(),
        postponed: Vec::new(),
        has_assumed: false,
        patterns: HashMap::new(),
        depth: 0,
        steps: 0,
    };

    loop {
        let root = run.pair(old.root, new.root)?;
        while let Some((is_reversed, old, new)) = run.postponed.pop() {
            run.reverse_if(is_reversed);
            run.compare_memoized(old, new)?;
            run.reverse_if(is_reversed);
        }

        let broken_before = run.broken.len();
        run.broken.extend(
            run.known
                .drain()
                .filter_map(|(pair, id)| Some((pair, id.filter(|id| run.outcomes[*id].breaks)?))),
        );

        // Another round is needed only if a pair was assumed compatible and more pairs broke.
        let has_assumed = std::mem::take(&mut run.has_assumed);
        if !has_assumed || run.broken.len() == broken_before {
            return Ok(Report {
                outcomes: run.outcomes,
                root,
            });
        }
    }
}

/// A pair of compared nodes, and whether old and new are swapped (as under `not`).
type MemoKey = (bool, NodeId, NodeId);

struct Comparison<'a> {
    old: &'a Graph,
    new: &'a Graph,
    is_reversed: bool,
    policy: Policy,
    outcomes: Vec<SubschemaDiff<'a>>,
    /// The memoized results of the current round. `None` means the comparison is in progress.
    known: HashMap<MemoKey, Option<OutcomeId>>,
    /// The pairs that earlier rounds found incompatible.
    broken: HashMap<MemoKey, OutcomeId>,
    postponed: Vec<MemoKey>,
    has_assumed: bool,
    patterns: HashMap<&'a str, Regex>,
    depth: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    fn spend(&mut self, steps: usize) -> Result<(), SchemaError> {
        self.steps += steps;
        if self.steps > limits::JSON_COMPARE_STEPS {
            return Err(SchemaError::TooLarge(format!(
                "comparing the schemas takes more than the limit of {} steps",
                limits::JSON_COMPARE_STEPS
            )));
        }
        Ok(())
    }

    fn reverse_if(&mut self, condition: bool) {
        if condition {
            std::mem::swap(&mut self.old, &mut self.new);
            self.is_reversed = !self.is_reversed;
        }
    }

    fn record_change(
        &self,
        out: &mut SubschemaDiff<'a>,
        step: PathStep<'a>,
        kind: &'static str,
        harm: Breakage,
    ) {
        out.breaks |= Change(kind, harm).breaks(self.policy);
        out.findings
            .push((step, Finding::Change(Change(kind, harm))));
    }

    fn include(&self, out: &mut SubschemaDiff<'a>, step: PathStep<'a>, id: OutcomeId) {
        if id != NO_DIFFERENCE {
            out.breaks |= self.outcomes[id].breaks;
            out.findings.push((step, Finding::Below(id)));
        }
    }

    /// Adds the differences of two children, and returns whether they are compatible.
    fn compare_children(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        step: PathStep<'a>,
        old: NodeId,
        new: NodeId,
    ) -> Result<bool, SchemaError> {
        let id = self.pair(old, new)?;
        self.include(out, step, id);
        Ok(!self.outcomes[id].breaks)
    }

    /// Returns the differences of two nodes if they are compatible.
    fn try_match(&mut self, old: NodeId, new: NodeId) -> Result<Option<OutcomeId>, SchemaError> {
        Ok(Some(self.pair(old, new)?).filter(|id| !self.outcomes[*id].breaks))
    }

    fn pair(&mut self, old: NodeId, new: NodeId) -> Result<OutcomeId, SchemaError> {
        self.spend(1)?;
        // Like the registry, follow only one level of `$ref`.
        let target = |graph: &Graph, id: NodeId| {
            if let NodeKind::Reference(target) = graph.nodes[id].shape {
                Some(target)
            } else {
                None
            }
        };
        match (target(self.old, old), target(self.new, new)) {
            (None, None) if self.depth < limits::DEPTH => self.outcome(old, new),
            (old_target, new_target) => {
                self.compare_memoized(old_target.unwrap_or(old), new_target.unwrap_or(new))
            }
        }
    }

    /// Compares a pair once per round. A pair that is in progress or postponed is assumed
    /// compatible, unless an earlier round found it broken.
    fn compare_memoized(&mut self, old: NodeId, new: NodeId) -> Result<OutcomeId, SchemaError> {
        let pair = (self.is_reversed, old, new);
        match self.known.get(&pair) {
            Some(Some(id)) => return Ok(*id),
            // The pair is being compared further up the stack.
            Some(None) => {}
            None if self.depth >= limits::DEPTH => self.postponed.push(pair),
            None => {
                self.known.insert(pair, None);
                let id = self.outcome(old, new)?;
                self.known.insert(pair, Some(id));
                return Ok(id);
            }
        }
        let earlier = self.broken.get(&pair).copied();
        self.has_assumed |= earlier.is_none();
        Ok(earlier.unwrap_or(NO_DIFFERENCE))
    }

    /// Compares two nodes and stores their differences, if there are any.
    fn outcome(&mut self, old: NodeId, new: NodeId) -> Result<OutcomeId, SchemaError> {
        let mut out = SubschemaDiff::default();
        self.depth += 1;
        if !self.compare_with_member(&mut out, old, new)? {
            self.nodes(&mut out, &self.old.nodes[old], &self.new.nodes[new])?;
        }
        self.depth -= 1;
        if out.findings.is_empty() {
            return Ok(NO_DIFFERENCE);
        }
        self.spend(out.findings.len())?;
        out.findings.shrink_to_fit();
        self.outcomes.push(out);
        Ok(self.outcomes.len() - 1)
    }

    /// Handles the case where only one side is a combination. Returns whether that settled the
    /// result.
    fn compare_with_member(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        old: NodeId,
        new: NodeId,
    ) -> Result<bool, SchemaError> {
        let (combination, is_new_combined, kind) =
            match (&self.old.nodes[old].shape, &self.new.nodes[new].shape) {
                (NodeKind::Combined(_), NodeKind::Combined(_)) => return Ok(false),
                (_, NodeKind::Combined(sum))
                    if sum.is_single || sum.criterion != Combinator::All =>
                {
                    (sum, true, "SUM_TYPE_EXTENDED")
                }
                (NodeKind::Combined(all), _)
                    if all.is_single || all.criterion == Combinator::All =>
                {
                    (all, false, "PRODUCT_TYPE_NARROWED")
                }
                _ => return Ok(false),
            };

        for &member in combination.members.values() {
            let (old, new) = if is_new_combined {
                (old, member)
            } else {
                (member, new)
            };
            if let Some(id) = self.try_match(old, new)? {
                self.include(out, PathStep::Here, id);
                if !combination.is_single {
                    self.record_change(out, PathStep::Here, kind, Breakage::None);
                }
                return Ok(true);
            }
        }

        Ok(false)
    }

    fn nodes(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        old: &'a Node,
        new: &'a Node,
    ) -> Result<(), SchemaError> {
        let is_same_kind = match (&old.shape, &new.shape) {
            (NodeKind::Typed(old, _), NodeKind::Typed(new, _)) => old == new,
            (old, new) => discriminant(old) == discriminant(new),
        };
        if !is_same_kind {
            // Kafka Connect decimals may be typed as either strings or numbers.
            let are_bytes = old.is_connect_bytes && new.is_connect_bytes;
            let is_compatible = matches!(old.shape, NodeKind::Nothing)
                || matches!(new.shape, NodeKind::Anything)
                || are_bytes;
            if !is_compatible {
                self.record_change(out, PathStep::Here, "TYPE_CHANGED", Breakage::TypeChanged);
            }
            return Ok(());
        }

        let annotations = [
            (old.id != new.id, "ID_CHANGED"),
            (old.title != new.title, "TITLE_CHANGED"),
            (old.description != new.description, "DESCRIPTION_CHANGED"),
            (old.default != new.default, "DEFAULT_CHANGED"),
        ];
        annotations
            .iter()
            .filter(|(differs, _)| *differs)
            .for_each(|(_, kind)| self.record_change(out, PathStep::Here, kind, Breakage::None));

        match (&old.shape, &new.shape) {
            (NodeKind::Typed(of, old), NodeKind::Typed(_, new)) => {
                match of {
                    Type::Object => self.compare_objects(out, old, new)?,
                    Type::Array => self.compare_arrays(out, old, new)?,
                    _ => self.spend(if old.multiple_of.is_some() { 8 } else { 0 })?,
                }
                assertions::diff_assertions(old, new).into_iter().for_each(
                    |(step, Change(kind, harm))| self.record_change(out, step, kind, harm),
                );
            }
            (NodeKind::Const(old), NodeKind::Const(new)) if old != new => {
                self.record_change(
                    out,
                    PathStep::Keyword("const"),
                    "ENUM_ARRAY_CHANGED",
                    Breakage::TypeChanged,
                );
            }
            (NodeKind::Enum(old), NodeKind::Enum(new)) => {
                self.spend((old.len() + new.len()) / 32)?;
                if let Some(Change(kind, harm)) = assertions::enum_change(old, new) {
                    self.record_change(out, PathStep::Keyword("enum"), kind, harm);
                }
            }
            // Under `not`, the reader and the writer swap roles.
            (NodeKind::Not(old), NodeKind::Not(new)) => {
                self.reverse_if(true);
                let excludes_less = self.try_match(*new, *old)?.is_some();
                self.reverse_if(true);
                let (kind, harm) = if excludes_less {
                    ("NOT_TYPE_NARROWED", Breakage::None)
                } else {
                    ("NOT_TYPE_EXTENDED", Breakage::More)
                };
                self.record_change(out, PathStep::Keyword("not"), kind, harm);
            }
            (NodeKind::Combined(old), NodeKind::Combined(new)) => {
                self.compare_combinations(out, old, new)?
            }
            _ => {}
        }

        Ok(())
    }

    /// Compares two `allOf`, `anyOf` or `oneOf` lists: their keywords, sizes and members.
    fn compare_combinations(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        old: &'a Combination,
        new: &'a Combination,
    ) -> Result<(), SchemaError> {
        if old.criterion != new.criterion {
            let is_wider = new.criterion == Combinator::Any
                || (old.is_single && (new.is_single || new.criterion == Combinator::One))
                || (new.is_single && old.criterion == Combinator::All);
            if !is_wider {
                self.record_change(
                    out,
                    PathStep::Here,
                    "COMBINED_TYPE_CHANGED",
                    Breakage::TypeChanged,
                );
                return Ok(());
            }

            self.record_change(
                out,
                PathStep::Here,
                "COMBINED_TYPE_EXTENDED",
                Breakage::None,
            );
        }

        let old_count = old.members.len();
        let new_count = new.members.len();
        match (old.criterion, new.criterion) {
            _ if old_count == new_count => {}
            (_, Combinator::All) if old_count < new_count => {
                self.record_change(out, PathStep::Here, "PRODUCT_TYPE_EXTENDED", Breakage::More)
            }
            _ if old_count < new_count => {
                self.record_change(out, PathStep::Here, "SUM_TYPE_EXTENDED", Breakage::None)
            }
            (Combinator::All, _) => {
                self.record_change(out, PathStep::Here, "PRODUCT_TYPE_NARROWED", Breakage::None)
            }
            _ => self.record_change(out, PathStep::Here, "SUM_TYPE_NARROWED", Breakage::Fewer),
        }

        let matched = self.match_members(old, new)?;
        matched.iter().for_each(|(index, id)| {
            self.include(out, PathStep::Index(old.criterion.keyword(), *index), *id)
        });

        if matched.len() < old_count.min(new_count) {
            self.record_change(
                out,
                PathStep::Here,
                "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
                Breakage::TypeChanged,
            );
        }

        Ok(())
    }

    /// Finds a maximum bipartite matching of old members to compatible new ones, with differences.
    /// It compares lazily and tries unchanged members first, so the usual cost is linear.
    fn match_members(
        &mut self,
        old: &'a Combination,
        new: &'a Combination,
    ) -> Result<Vec<(usize, OutcomeId)>, SchemaError> {
        let count = new.members.len();
        self.spend((old.members.len() + count) / 32)?;
        // Rows are old members and columns are new ones. `owners` has each column's row, and
        // `partners` each row's column.
        let mut edges = HashMap::new();
        let mut owners: Vec<Option<usize>> = vec![None; count];
        let mut partners: Vec<Option<(usize, OutcomeId)>> = vec![None; old.members.len()];
        let unchanged: Vec<Option<usize>> = old
            .members
            .keys()
            .map(|key| new.members.get_index_of(key))
            .collect();
        let mut order: Vec<usize> = (0..old.members.len()).collect();
        order.sort_by_key(|row| unchanged[*row].is_none());

        for start in order {
            // Search breadth-first for an augmenting path.
            let mut reached: HashMap<usize, (usize, OutcomeId)> = HashMap::new();
            let mut rows = VecDeque::from([start]);
            'search: while let Some(row) = rows.pop_front() {
                let first = unchanged[row].unwrap_or(row);
                for column in (0..count).map(|offset| (first + offset) % count) {
                    self.spend(1)?;
                    if reached.contains_key(&column) {
                        continue;
                    }

                    let edge = match edges.get(&(row, column)) {
                        Some(edge) => *edge,
                        None => self.try_match(old.members[row], new.members[column])?,
                    };
                    edges.insert((row, column), edge);

                    let Some(id) = edge else { continue };
                    reached.insert(column, (row, id));
                    if let Some(owner) = owners[column] {
                        rows.push_back(owner);
                        continue;
                    }

                    // The column is free, so reassign the rows along the path.
                    let mut free = Some(column);
                    while let Some(column) = free {
                        let (row, id) = reached[&column];
                        owners[column] = Some(row);
                        free = partners[row]
                            .replace((column, id))
                            .map(|(former, _)| former);
                    }
                    break 'search;
                }
            }
        }

        Ok(partners
            .into_iter()
            .enumerate()
            .filter_map(|(row, partner)| Some((row, partner?.1)))
            .collect())
    }
}
