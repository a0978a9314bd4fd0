//! Finds the tables and the names that a query uses.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::ast::{
    Body, Call, Distinct, Expr, ExprKind, FrameBound, GroupBy, JoinCondition, OrderItem, Query,
    Relation, Select, SelectItem,
};
use crate::ast::Identifier;
use crate::name::Name;

impl Query {
    /// Returns the first reference to each topic or source, excluding CTEs.
    pub fn tables(&self) -> Vec<Identifier> {
        let mut tables = NameCollector::from_query(self).tables;
        let mut seen = HashSet::new();
        tables.sort_by_key(|table| table.place.start);
        tables.retain(|table| seen.insert(table.name.clone()));
        tables
    }

    /// Returns every name in a path, a field or `USING`.
    pub fn names(&self) -> BTreeSet<Name> {
        NameCollector::from_query(self).names
    }
}

#[derive(Default)]
struct NameCollector {
    /// For each name, the number of surrounding `WITH` clauses that define it.
    defined: HashMap<Name, usize>,
    tables: Vec<Identifier>,
    names: BTreeSet<Name>,
}

impl NameCollector {
    fn from_query(query: &Query) -> Self {
        let mut uses = Self::default();
        uses.query(query);
        uses
    }

    fn query(&mut self, query: &Query) {
        // Without RECURSIVE, a CTE can reference only earlier CTEs.
        for table in &query.with {
            if !query.is_recursive {
                self.query(&table.query);
            }
            *self.defined.entry(table.name.name.clone()).or_default() += 1;
        }
        if query.is_recursive {
            query.with.iter().for_each(|table| self.query(&table.query));
        }
        self.body(&query.body);
        self.order(&query.order_by);
        for table in &query.with {
            self.defined
                .entry(table.name.name.clone())
                .and_modify(|count| *count -= 1);
        }
    }

    fn body(&mut self, body: &Body) {
        match body {
            Body::Select(select) => self.select(select),
            Body::Values(rows) => self.expressions(rows.iter().flatten()),
            Body::Nested(query) => self.query(query),
            Body::Set { left, right, .. } => {
                self.body(left);
                self.body(right);
            }
        }
    }

    fn select(&mut self, select: &Select) {
        if let Distinct::On(keys) = &select.distinct {
            self.expressions(keys);
        }

        for item in &select.items {
            match item {
                SelectItem::All { .. } => {}
                SelectItem::Fields(expression) | SelectItem::Single { expression, .. } => {
                    self.expression(expression)
                }
            }
        }

        if let Some(from) = &select.from {
            self.relation(from);
        }

        if let GroupBy::Keys(keys) | GroupBy::Sets { keys, .. } = &select.group_by {
            self.expressions(keys);
        }

        self.expressions(
            select
                .filter
                .iter()
                .chain(&select.partition_by)
                .chain(&select.having)
                .chain(&select.qualify),
        );
    }

    fn relation(&mut self, relation: &Relation) {
        match relation {
            // The name of a CTE in scope is not a table.
            Relation::Named { name, .. }
                if self.defined.get(&name.name).is_some_and(|count| *count > 0) => {}
            Relation::Named { name, .. } => self.tables.push(name.clone()),
            Relation::Derived { query, .. } => self.query(query),
            Relation::Function { arguments, .. } => self.expressions(arguments),
            Relation::Join(join) => {
                self.relation(&join.left);
                self.relation(&join.right);
                match &join.condition {
                    JoinCondition::None | JoinCondition::Natural => {}
                    JoinCondition::On(condition) => self.expression(condition),
                    JoinCondition::Using(columns) => self.identifiers(columns),
                }
            }
        }
    }

    fn identifiers(&mut self, identifiers: &[Identifier]) {
        self.names
            .extend(identifiers.iter().map(|identifier| identifier.name.clone()));
    }

    fn order(&mut self, items: &[OrderItem]) {
        self.expressions(items.iter().map(|item| &item.expression));
    }

    fn expressions<'a>(&mut self, expressions: impl IntoIterator<Item = &'a Expr>) {
        for expression in expressions {
            self.expression(expression);
        }
    }

    fn expression(&mut self, expression: &Expr) {
        match &expression.kind {
            ExprKind::Literal(_) => {}
            ExprKind::Path(parts) => self.identifiers(parts),
            ExprKind::Field { base, field } => {
                self.expression(base);
                self.names.insert(field.name.clone());
            }
            ExprKind::Sign { value: only, .. }
            | ExprKind::Not(only)
            | ExprKind::IsNull(only)
            | ExprKind::Cast { value: only, .. }
            | ExprKind::Lambda { body: only, .. } => self.expression(only),
            ExprKind::Subscript {
                base: left,
                index: right,
            }
            | ExprKind::Arithmetic { left, right, .. }
            | ExprKind::Comparison { left, right, .. } => self.expressions([&**left, right]),
            ExprKind::Logical {
                operands: items, ..
            }
            | ExprKind::Array(items)
            | ExprKind::Row(items) => self.expressions(items),
            ExprKind::Between { value, min, max } => self.expressions([&**value, min, max]),
            ExprKind::In { value, list } => self.expressions(list.iter().chain([&**value])),
            ExprKind::Quantified { value, query, .. } => {
                self.expression(value);
                self.query(query);
            }
            ExprKind::Exists(query) | ExprKind::Subquery(query) => self.query(query),
            ExprKind::Case {
                operand,
                whens,
                default,
            } => {
                self.expressions(operand.as_deref().into_iter().chain(default.as_deref()));
                self.pairs(whens);
            }
            ExprKind::Call(call) => self.call(call),
            ExprKind::Map(entries) => self.pairs(entries),
            ExprKind::Struct(fields) => self.expressions(fields.iter().map(|(_, value)| value)),
        }
    }

    fn pairs(&mut self, pairs: &[(Expr, Expr)]) {
        self.expressions(pairs.iter().flat_map(|(first, second)| [first, second]));
    }

    fn call(&mut self, call: &Call) {
        self.expressions(call.arguments.iter().chain(&call.filter));
        self.order(&call.order_by);
        self.order(&call.within_group);
        let Some(over) = &call.over else { return };
        self.expressions(&over.partition_by);
        self.order(&over.order_by);
        for bound in over
            .frame
            .iter()
            .flat_map(|frame| [&frame.start, &frame.end])
        {
            if let FrameBound::Preceding(distance) | FrameBound::Following(distance) = bound {
                self.expression(distance);
            }
        }
    }
}
