//! Formats a query in the canonical form that ksqlDB's errors quote.

use ottla_sql_language::aliases::{Aliases, join_column_name};
use ottla_sql_language::ast::{
    CreateAsSelect, Emit, Expr, ExprKind, Identifier, InsertInto, SelectItem, Statement,
};

use crate::engine::Engine;

impl Engine {
    /// Formats a statement. In its query, each column gets its source, each selected expression an
    /// alias, and EMIT its default.
    pub fn canonical_text(&self, statement: &Statement) -> String {
        let mut statement = statement.clone();
        if let Statement::CreateAsSelect(CreateAsSelect { query, .. })
        | Statement::InsertInto(InsertInto { query, .. }) = &mut statement
        {
            let relations = [&query.from]
                .into_iter()
                .chain(query.joins.iter().map(|join| &join.relation));
            let sources: Vec<_> = relations
                .filter_map(|relation| {
                    Some((
                        relation.alias.clone(),
                        self.source(&relation.source.name)?.query_schema(),
                    ))
                })
                .collect();

            let owners = |name: &str| {
                Vec::from_iter(
                    sources
                        .iter()
                        .filter(|(_, schema)| schema.find(name).is_some())
                        .map(|(alias, _)| alias),
                )
            };

            let mut aliases =
                Aliases::excluding_columns(sources.iter().flat_map(|(_, schema)| &schema.columns));
            let mut to_qualify: Vec<&mut Expr> = Vec::new();
            for item in &mut query.select {
                let SelectItem::Single { expression, alias } = item else {
                    continue;
                };
                alias.get_or_insert_with(|| match &expression.kind {
                    ExprKind::Column {
                        source: Some(source),
                        name,
                    } if owners(name).len() > 1 => Identifier::new(join_column_name(source, name)),
                    ExprKind::Column { name, .. } => Identifier::new(name.clone()),
                    _ => Identifier::new(aliases.of(expression)),
                });
                to_qualify.push(expression);
            }

            to_qualify.extend(
                query
                    .joins
                    .iter_mut()
                    .map(|join| &mut join.on)
                    .chain(&mut query.filter)
                    .chain(&mut query.having),
            );

            to_qualify.extend(query.group_by.iter_mut().chain(&mut query.partition_by));
            while let Some(expression) = to_qualify.pop() {
                if let ExprKind::Column {
                    source: source @ None,
                    name,
                } = &mut expression.kind
                    && let [owner] = owners(name)[..]
                {
                    *source = Some(owner.name.clone());
                }
                to_qualify.extend(expression.children_mut());
            }
            query.emit.get_or_insert(Emit::Changes);
        }

        statement.to_string()
    }
}
