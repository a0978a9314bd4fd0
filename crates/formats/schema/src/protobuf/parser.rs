//! Parses `.proto` text into a syntax tree.
//!
//! The parser is more lenient than `protoc`, because registries accept and store such schemas. For
//! example, Java clients register every map as a message with `option map_entry = true`.

use std::collections::HashSet;

use indexmap::IndexMap;
use indexmap::map::Entry;

use super::scanner::Scanner;
use super::tree::{
    Constant, ElementBudget, Enum, Extend, Extensions, Field, File, Group, Label, MAX_FIELD_NUMBER,
    Message, Method, Oneof, ProtoOption, RpcMessageType, Service, Span, Syntax, Type, Value,
    Visibility,
};
use crate::limits::DEPTH;
use crate::model::SchemaError;

type ParseResult<T> = Result<T, SchemaError>;

pub(super) fn parse(text: &str, budget: &mut ElementBudget) -> ParseResult<File> {
    Parser {
        input: Scanner::new(text),
        budget,
        syntax: Syntax::Proto2,
    }
    .file()
}

struct Parser<'a> {
    input: Scanner<'a>,
    budget: &'a mut ElementBudget,
    syntax: Syntax,
}

impl<'a> Parser<'a> {
    fn file(&mut self) -> ParseResult<File> {
        let mut file = File::default();
        let mut declared = HashSet::new();
        self.input.peek()?;

        let start = self.input.offset();
        while self.input.peek()?.is_some() {
            let is_first = self.input.offset() == start;
            if self.input.take(';')? {
                continue;
            }

            self.budget.spend(1)?;
            let word = self.input.word()?;
            let (visibility, word) = self.visibility(word)?;
            match word {
                "syntax" | "edition" if is_first => {
                    self.syntax = self.syntax_statement(word)?;
                    file.syntax = Some(self.syntax);
                }
                "syntax" | "edition" => {
                    return Err(self
                        .input
                        .error(&format!("'{word}' must be the first declaration")));
                }
                "package" => {
                    file.package = Some(self.input.word()?.to_owned());
                    self.input.expect(';')?;
                }
                "import" => self.import(&mut file)?,
                "option" => file.options.push(self.option_statement()?),
                "extend" => file.extends.push(self.extend()?),
                keyword @ ("message" | "enum" | "service") => {
                    let name = self.input.word()?;
                    if !declared.insert((keyword == "service", name)) {
                        return Err(self.input.error(&format!("{name} is already defined")));
                    }
                    match keyword {
                        "message" => file.messages.push(self.message(name, visibility, 1)?),
                        "enum" => file.enums.push(self.enumeration(name, visibility)?),
                        _ => file.services.push(self.service(name)?),
                    }
                }
                other => {
                    return Err(self.input.error(&format!(
                        "expected a declaration such as 'message' but found {other}"
                    )));
                }
            }
        }

        Ok(file)
    }

    fn syntax_statement(&mut self, keyword: &str) -> ParseResult<Syntax> {
        let known = if keyword == "edition" {
            Syntax::EDITIONS
        } else {
            [Syntax::Proto2, Syntax::Proto3]
        };
        self.input.expect('=')?;
        let name = self.input.string()?;
        let Some(syntax) = known.into_iter().find(|syntax| syntax.name() == name) else {
            return Err(self.input.error(&format!(
                "the {keyword} must be {:?} or {:?}",
                known[0].name(),
                known[1].name()
            )));
        };
        self.input.expect(';').map(|()| syntax)
    }

    fn has_edition(&self) -> bool {
        Syntax::EDITIONS.contains(&self.syntax)
    }

    /// Parses an optional visibility modifier in `word`. Also returns the declaration's next word.
    fn visibility(&mut self, word: &'a str) -> ParseResult<(Option<Visibility>, &'a str)> {
        let visibility = Visibility::ALL
            .into_iter()
            .find(|visibility| self.syntax == Syntax::Edition2024 && visibility.name() == word);
        // Unless `message` or `enum` follows, the word is a field's type name.
        if visibility.is_some() && matches!(self.input.clone().word(), Ok("message" | "enum")) {
            return Ok((visibility, self.input.word()?));
        }
        Ok((None, word))
    }

    fn import(&mut self, file: &mut File) -> ParseResult<()> {
        let modifier = if self.input.at_string()? {
            ""
        } else {
            self.input.word()?
        };
        let imports = match modifier {
            "" => &mut file.imports,
            "public" => &mut file.public_imports,
            "weak" => &mut file.weak_imports,
            "option" if self.syntax == Syntax::Edition2024 => &mut file.option_imports,
            other => {
                return Err(self
                    .input
                    .error(&format!("expected a path in quotes but found {other}")));
            }
        };
        imports.push(clean_path(&self.input.string()?));
        self.input.expect(';')
    }

    /// Reads the first word of the next statement, or returns `None` at the end of the block.
    fn statement(&mut self) -> ParseResult<Option<&'a str>> {
        while self.input.take(';')? {}
        if self.input.take('}')? {
            return Ok(None);
        }
        if self.input.peek()?.is_none() {
            self.input.expect('}')?;
        }
        self.budget.spend(1)?;
        self.input.word().map(Some)
    }

    fn check_depth(&self, depth: usize) -> ParseResult<()> {
        if depth > DEPTH {
            return Err(SchemaError::TooLarge(format!(
                "the schema nests more than {DEPTH} levels deep at {}",
                self.input.place()
            )));
        }
        Ok(())
    }

    fn message(
        &mut self,
        name: &str,
        visibility: Option<Visibility>,
        depth: usize,
    ) -> ParseResult<Message> {
        self.check_depth(depth)?;
        let mut message = Message {
            name: name.to_owned(),
            visibility,
            ..Message::default()
        };
        self.input.expect('{')?;
        while let Some(word) = self.statement()? {
            let (visibility, word) = self.visibility(word)?;
            if word == "message" {
                let name = self.input.word()?;
                message
                    .messages
                    .push(self.message(name, visibility, depth + 1)?);
            } else {
                self.member(word, visibility, &mut message)?;
            }
        }
        Ok(message)
    }

    /// Parses a statement in a message body that starts with `word`, except for a nested message.
    fn member(
        &mut self,
        word: &'a str,
        visibility: Option<Visibility>,
        message: &mut Message,
    ) -> ParseResult<()> {
        match word {
            "enum" => {
                let name = self.input.word()?;
                message.enums.push(self.enumeration(name, visibility)?);
            }
            "option" => message.options.push(self.option_statement()?),
            "reserved" => message.reserved.push(self.reserved()?),
            "extensions" => message.extensions.push(self.extensions()?),
            "extend" => message.extends.push(self.extend()?),
            "oneof" => message.oneofs.push(self.oneof()?),
            _ => match self.label(word)? {
                (label, "group") => message.groups.push(self.group(label)?),
                (label, word) => message.fields.push(self.field(label, word)?),
            },
        }
        Ok(())
    }

    /// Parses an optional field label in `word`. Also returns the first word of the field's type.
    fn label(&mut self, word: &'a str) -> ParseResult<(Option<Label>, &'a str)> {
        match Label::ALL.into_iter().find(|label| label.name() == word) {
            Some(Label::Optional | Label::Required) if self.has_edition() => Err(self.input.error(
                &format!("editions have no label '{word}'; use features.field_presence"),
            )),
            Some(Label::Required) if self.syntax == Syntax::Proto3 => {
                Err(self.input.error("proto3 has no required fields"))
            }
            Some(label) => Ok((Some(label), self.input.word()?)),
            None if self.syntax != Syntax::Proto2 || word == "map" => Ok((None, word)),
            None => Err(self.input.error(&format!(
                "expected 'optional', 'required' or 'repeated' but found {word}; a proto3 file \
                 starts with syntax = \"proto3\";"
            ))),
        }
    }

    /// Parses the rest of a field. `word` is the first word of its type, which was already read.
    fn field(&mut self, label: Option<Label>, word: &str) -> ParseResult<Field> {
        if label.is_some() && word == "map" {
            return Err(self.input.error("a map field must not have a label"));
        }

        let kind = self.field_type(word, 1)?;
        let name = self.input.word()?;
        let mut field = Field::new(label, kind, name.to_owned(), self.parse_field_number(name)?);
        for option in self.bracketed_options()? {
            let slot = match option.name.as_str() {
                "default" => &mut field.default,
                "json_name" => &mut field.json_name,
                _ => {
                    field.options.push(option);
                    continue;
                }
            };
            let literal = option.value.literal().ok_or_else(|| {
                self.input
                    .error(&format!("{} takes a single value", option.name))
            })?;
            *slot = Some(literal.to_owned());
        }

        self.input.expect(';')?;
        Ok(field)
    }

    fn parse_field_number(&mut self, name: &str) -> ParseResult<i32> {
        if name.starts_with(|first: char| first.is_ascii_digit()) {
            return Err(self
                .input
                .error(&format!("the name {name} starts with a digit")));
        }
        self.input.expect('=')?;
        self.input.integer()
    }

    fn field_type(&mut self, word: &str, depth: usize) -> ParseResult<Type> {
        if word != "map" {
            return Ok(Type::Named(word.to_owned()));
        }
        self.check_depth(depth)?;
        self.input.expect('<')?;
        let key = Type::Named(self.input.word()?.to_owned());
        if !key.is_map_key() {
            return Err(self.input.error(&format!(
                "the key of a map is an integer, a bool or a string, and not {key}"
            )));
        }
        self.input.expect(',')?;
        let word = self.input.word()?;
        let value = self.field_type(word, depth + 1)?;
        self.input.expect('>')?;
        Ok(Type::Map(Box::new(key), Box::new(value)))
    }

    fn group(&mut self, label: Option<Label>) -> ParseResult<Group> {
        if self.has_edition() {
            return Err(self.input.error(
                "editions have no groups; use a message with features.message_encoding = DELIMITED",
            ));
        }

        let name = self.input.word()?;
        let mut group = Group {
            label,
            name: name.to_owned(),
            number: self.parse_field_number(name)?,
            fields: Vec::new(),
        };
        self.input.expect('{')?;

        while let Some(word) = self.statement()? {
            match self.label(word)? {
                (_, "group") => return Err(self.input.error("a group cannot hold another group")),
                (label, word) => group.fields.push(self.field(label, word)?),
            }
        }

        Ok(group)
    }

    fn oneof(&mut self) -> ParseResult<Oneof> {
        let mut oneof = Oneof {
            name: self.input.word()?.to_owned(),
            ..Oneof::default()
        };
        self.input.expect('{')?;
        while let Some(word) = self.statement()? {
            match word {
                "option" => oneof.options.push(self.option_statement()?),
                "group" => oneof.groups.push(self.group(None)?),
                _ => oneof.fields.push(self.field(None, word)?),
            }
        }
        Ok(oneof)
    }

    fn extend(&mut self) -> ParseResult<Extend> {
        let mut extend = Extend {
            name: self.input.word()?.to_owned(),
            fields: Vec::new(),
        };
        self.input.expect('{')?;
        while let Some(word) = self.statement()? {
            match self.label(word)? {
                // Discard the group, because the canonical text omits groups in `extend` blocks.
                (label, "group") => drop(self.group(label)?),
                (label, word) => extend.fields.push(self.field(label, word)?),
            }
        }
        Ok(extend)
    }

    fn reserved(&mut self) -> ParseResult<Vec<Span>> {
        let spans = self.spans(true)?;
        self.input.expect(';')?;
        Ok(spans)
    }

    fn extensions(&mut self) -> ParseResult<Extensions> {
        let spans = self.spans(false)?;
        let start = self.input.offset();
        let options = self.bracketed_options()?;
        // Charge per range, because normalization and descriptors copy the options to each range.
        self.budget
            .spend((spans.len() - 1).saturating_mul(self.input.offset() - start))?;
        self.input.expect(';')?;
        Ok(Extensions { spans, options })
    }

    /// Parses a comma-separated list of numbers and ranges, and of names if `takes_names`.
    fn spans(&mut self, takes_names: bool) -> ParseResult<Vec<Span>> {
        let mut spans = Vec::new();
        while spans.is_empty() || self.input.take(',')? {
            self.budget.spend(1)?;
            spans.push(match self.input.peek()? {
                Some('"' | '\'') if takes_names && !self.has_edition() => {
                    Span::Name(self.input.string()?)
                }
                Some('"' | '\'') if takes_names => {
                    return Err(self
                        .input
                        .error("in editions, reserved names must be written without quotes"));
                }
                Some('a'..='z' | 'A'..='Z' | '_') if takes_names && self.has_edition() => {
                    Span::Name(self.input.word()?.to_owned())
                }
                _ => self.range()?,
            });
        }
        Ok(spans)
    }

    fn range(&mut self) -> ParseResult<Span> {
        let first = self.input.integer()?;
        if matches!(self.input.peek()?, Some(',' | ';' | '[')) {
            return Ok(Span::Number(first));
        }
        if self.input.word()? != "to" {
            return Err(self.input.error("expected ',', ';' or 'to'"));
        }
        match self.input.word()? {
            "max" => Ok(Span::Range(first, MAX_FIELD_NUMBER)),
            last => last
                .parse()
                .map(|last| Span::Range(first, last))
                .map_err(|_| self.input.error("expected a decimal number or 'max'")),
        }
    }

    fn enumeration(&mut self, name: &str, visibility: Option<Visibility>) -> ParseResult<Enum> {
        let mut enumeration = Enum {
            name: name.to_owned(),
            visibility,
            ..Enum::default()
        };
        self.input.expect('{')?;

        while let Some(word) = self.statement()? {
            match word {
                "option" => enumeration.options.push(self.option_statement()?),
                "reserved" => enumeration.reserved.push(self.reserved()?),
                name => {
                    let number = self.parse_field_number(name)?;
                    enumeration.constants.push(Constant {
                        name: name.to_owned(),
                        number,
                        options: self.bracketed_options()?,
                    });
                    self.input.expect(';')?;
                }
            }
        }

        Ok(enumeration)
    }

    fn service(&mut self, name: &str) -> ParseResult<Service> {
        let mut service = Service {
            name: name.to_owned(),
            ..Service::default()
        };
        self.input.expect('{')?;
        while let Some(word) = self.statement()? {
            match word {
                "option" => service.options.push(self.option_statement()?),
                "rpc" => service.methods.push(self.method()?),
                other => {
                    return Err(self
                        .input
                        .error(&format!("expected 'rpc' or 'option' but found {other}")));
                }
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> ParseResult<Method> {
        let name = self.input.word()?.to_owned();
        let request = self.payload()?;
        if self.input.word()? != "returns" {
            return Err(self.input.error("expected 'returns'"));
        }

        let mut method = Method {
            name,
            request,
            response: self.payload()?,
            options: Vec::new(),
        };
        if !self.input.take('{')? {
            self.input.expect(';')?;
            return Ok(method);
        }

        while let Some(word) = self.statement()? {
            if word != "option" {
                return Err(self
                    .input
                    .error(&format!("expected 'option' but found {word}")));
            }
            method.options.push(self.option_statement()?);
        }

        Ok(method)
    }

    fn payload(&mut self) -> ParseResult<RpcMessageType> {
        self.input.expect('(')?;
        let word = self.input.word()?;
        let stream = word == "stream";
        let name = if stream { self.input.word()? } else { word }.to_owned();
        self.input.expect(')')?;
        Ok(RpcMessageType { stream, name })
    }

    fn option_statement(&mut self) -> ParseResult<ProtoOption> {
        let option = self.option('=', 1)?;
        self.input.expect(';')?;
        Ok(option)
    }

    fn bracketed_options(&mut self) -> ParseResult<Vec<ProtoOption>> {
        let mut options = Vec::new();
        if self.input.take('[')? {
            while options.is_empty() || self.input.take(',')? {
                options.push(self.option('=', 1)?);
            }
            self.input.expect(']')?;
        }
        Ok(options)
    }

    /// Parses a name, `separator` and value. A path such as `(a).b.c` becomes nested members.
    fn option(&mut self, separator: char, depth: usize) -> ParseResult<ProtoOption> {
        let (name, custom) = self.option_name()?;
        let mut members = Vec::new();
        while self.input.take('.')? {
            match self.option_name()? {
                (name, true) => members.push((name, true)),
                (path, false) => {
                    members.extend(path.split('.').map(|name| (name.to_owned(), false)))
                }
            }
            self.check_depth(depth + members.len())?;
        }

        self.budget.spend(members.len())?;

        // In the text format the colon before a message is optional.
        if separator == '=' || self.input.peek()? != Some('{') {
            self.input.expect(separator)?;
        }

        let mut value = self.value(depth + members.len())?;
        for (name, custom) in members.into_iter().rev() {
            value = Value::Member(Box::new(ProtoOption {
                name,
                custom,
                value,
            }));
        }

        Ok(ProtoOption {
            name,
            custom,
            value,
        })
    }

    /// Reads an option name, and returns whether it is in parentheses (a custom option).
    fn option_name(&mut self) -> ParseResult<(String, bool)> {
        if self.input.take('(')? {
            let name = self.input.word()?.to_owned();
            self.input.expect(')').map(|()| (name, true))
        } else if self.input.take('[')? {
            let name = format!("[{}]", self.input.word()?);
            self.input.expect(']').map(|()| (name, false))
        } else {
            Ok((self.input.word_before_extension()?.to_owned(), false))
        }
    }

    fn value(&mut self, depth: usize) -> ParseResult<Value> {
        self.check_depth(depth)?;
        self.budget.spend(1)?;
        if self.input.take('{')? {
            self.map(depth)
        } else if self.input.take('[')? {
            self.list(depth)
        } else if self.input.at_string()? {
            self.input.string().map(Value::Text)
        } else {
            let word = self.input.word()?.to_owned();
            Ok(
                if word.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
                    Value::Number(word)
                } else {
                    Value::Word(word)
                },
            )
        }
    }

    fn map(&mut self, depth: usize) -> ParseResult<Value> {
        let mut map = IndexMap::new();
        while !self.input.take('}')? {
            add_entry(&mut map, self.option(':', depth + 1)?);
            if !self.input.take(',')? {
                self.input.take(';')?;
            }
        }
        Ok(Value::Map(map))
    }

    fn list(&mut self, depth: usize) -> ParseResult<Value> {
        let mut items = Vec::new();
        while !self.input.take(']')? {
            items.push(self.value(depth + 1)?);
            if self.input.peek()? != Some(']') {
                self.input.expect(',')?;
            }
        }
        Ok(Value::List(items))
    }
}

/// Adds an entry to a message-valued option. Values of a repeated key are collected in a list.
fn add_entry(map: &mut IndexMap<String, Value>, entry: ProtoOption) {
    let value = entry.value.into_aggregate();
    match map.entry(entry.name) {
        Entry::Vacant(vacant) => drop(vacant.insert(value)),
        Entry::Occupied(mut occupied) => {
            let mut items = occupied.insert(Value::List(Vec::new())).into_items();
            items.extend(value.into_items());
            occupied.insert(Value::List(items));
        }
    }
}

/// Normalizes an import path to single forward slashes and removes `.` segments.
fn clean_path(path: &str) -> String {
    let segments: Vec<&str> = path
        .split(['/', '\\'])
        .filter(|segment| !matches!(*segment, "" | "."))
        .collect();
    match (path.starts_with(['/', '\\']), segments.join("/")) {
        (true, path) => format!("/{path}"),
        (false, path) if path.is_empty() => ".".to_owned(),
        (false, path) => path,
    }
}
