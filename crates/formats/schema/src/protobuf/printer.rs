//! Prints a syntax tree as canonical text. Schema ids depend on every byte, including the
//! indentation of blank lines in nested messages.

use super::scanner::ESCAPES;
use super::tree::{
    Enum, Extend, Field, File, Group, Label, MAX_FIELD_NUMBER, Message, Oneof, ProtoOption,
    RpcMessageType, Service, Span, Value, Visibility,
};
use crate::limits::TEXT_BYTES;
use crate::model::SchemaError;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum PrintMode {
    Everything,
    /// Omit extensions, extension ranges, and custom options other than Confluent's.
    NoExtensions,
}

pub(super) fn print(file: &File, show: PrintMode) -> Result<String, SchemaError> {
    let mut printer = Printer {
        text: String::new(),
        indent: 0,
        show,
        has_edition: file.has_edition(),
    };
    printer.file(file);
    if printer.is_full() {
        return Err(SchemaError::TooLarge(format!(
            "the canonical text has more than {TEXT_BYTES} bytes"
        )));
    }
    Ok(printer.text)
}

struct Printer {
    text: String,
    indent: usize,
    show: PrintMode,
    has_edition: bool,
}

impl Printer {
    fn is_full(&self) -> bool {
        self.text.len() > TEXT_BYTES
    }

    fn put(&mut self, parts: &[&str]) {
        if self.is_full() {
            return;
        }
        if self.text.ends_with('\n') {
            self.text.extend(std::iter::repeat_n("  ", self.indent));
        }
        self.text.extend(parts.iter().copied());
    }

    /// Starts a section of a block with a newline after the opening brace, or with a blank line.
    fn section(&mut self, has_content: bool) {
        if has_content {
            self.put(&["\n"]);
        }
    }

    fn print_indented<T>(&mut self, items: &[T], print: fn(&mut Printer, &T)) {
        self.section(!items.is_empty());
        self.indent += 1;
        items.iter().for_each(|item| print(self, item));
        self.indent -= 1;
    }

    fn shown<'a>(&self, options: &'a [ProtoOption]) -> Vec<&'a ProtoOption> {
        options
            .iter()
            .filter(|option| {
                self.show == PrintMode::Everything
                    || !option.custom
                    || option.name.starts_with("confluent.")
            })
            .collect()
    }

    fn file(&mut self, file: &File) {
        if let Some(syntax) = file.syntax {
            self.put(&[
                if self.has_edition {
                    "edition"
                } else {
                    "syntax"
                },
                " = \"",
                syntax.name(),
                "\";\n",
            ]);
        }

        if let Some(package) = &file.package {
            self.put(&["package ", package, ";\n"]);
        }

        self.section(
            !file.imports.is_empty()
                || !file.public_imports.is_empty()
                || !file.option_imports.is_empty(),
        );
        file.imports
            .iter()
            .for_each(|path| self.put(&["import \"", path, "\";\n"]));
        file.public_imports
            .iter()
            .for_each(|path| self.put(&["import public \"", path, "\";\n"]));
        file.option_imports
            .iter()
            .for_each(|path| self.put(&["import option \"", path, "\";\n"]));

        let options = self.shown(&file.options);
        self.section(!options.is_empty());
        options
            .iter()
            .for_each(|option| self.option_statement(option));
        self.section(!file.messages.is_empty() || !file.enums.is_empty());
        self.types(&file.messages, &file.enums);

        if self.show == PrintMode::Everything {
            self.section(!file.extends.is_empty());
            file.extends.iter().for_each(|extend| self.extend(extend));
        }

        self.section(!file.services.is_empty());
        file.services
            .iter()
            .for_each(|service| self.service(service));
    }

    fn types(&mut self, messages: &[Message], enums: &[Enum]) {
        messages.iter().for_each(|message| self.message(message));
        enums
            .iter()
            .for_each(|enumeration| self.enumeration(enumeration));
    }

    fn visibility(&mut self, visibility: Option<Visibility>) {
        if let Some(visibility) = visibility {
            self.put(&[visibility.name(), " "]);
        }
    }

    fn message(&mut self, message: &Message) {
        self.visibility(message.visibility);
        self.put(&["message ", &message.name, " {"]);
        self.print_indented(&message.reserved, |printer, spans| printer.reserved(spans));
        self.option_statements(&message.options);
        self.print_indented(&message.fields, Printer::field);
        self.print_indented(&message.oneofs, Printer::oneof);
        self.print_indented(&message.groups, Printer::group);
        if self.show == PrintMode::Everything {
            self.print_indented(&message.extensions, |printer, extensions| {
                printer.spans("extensions ", &extensions.spans);
                printer.end_with_options(printer.shown(&extensions.options));
            });
            self.print_indented(&message.extends, Printer::extend);
        }
        self.section(!message.messages.is_empty() || !message.enums.is_empty());
        self.indent += 1;
        self.types(&message.messages, &message.enums);
        self.indent -= 1;
        self.put(&["}\n"]);
    }

    fn label(&mut self, label: Option<Label>) {
        if let Some(label) = label {
            self.put(&[label.name(), " "]);
        }
    }

    fn field(&mut self, field: &Field) {
        self.label(field.label);
        self.put(&[&format!("{} {} = {}", field.kind, field.name, field.number)]);
        let pseudo_options = field.pseudo_options();
        let mut options = self.shown(&field.options);
        options.extend(&pseudo_options);
        self.end_with_options(options);
    }

    fn oneof(&mut self, oneof: &Oneof) {
        self.put(&["oneof ", &oneof.name, " {"]);
        self.option_statements(&oneof.options);
        self.print_indented(&oneof.fields, Printer::field);
        self.print_indented(&oneof.groups, Printer::group);
        self.put(&["}\n"]);
    }

    fn group(&mut self, group: &Group) {
        self.label(group.label);
        self.put(&[
            "group ",
            &group.name,
            " = ",
            &group.number.to_string(),
            " {",
        ]);
        self.print_indented(&group.fields, Printer::field);
        self.put(&["}\n"]);
    }

    fn extend(&mut self, extend: &Extend) {
        self.put(&["extend ", &extend.name, " {"]);
        self.print_indented(&extend.fields, Printer::field);
        self.put(&["}\n"]);
    }

    fn reserved(&mut self, spans: &[Span]) {
        self.spans("reserved ", spans);
        self.put(&[";\n"]);
    }

    fn spans(&mut self, keyword: &str, spans: &[Span]) {
        for (index, span) in spans.iter().enumerate() {
            let text = match span {
                Span::Number(number) => number.to_string(),
                Span::Range(first, MAX_FIELD_NUMBER..) => format!("{first} to max"),
                Span::Range(first, last) => format!("{first} to {last}"),
                Span::Name(name) if self.has_edition => name.clone(),
                Span::Name(name) => format!("\"{name}\""),
            };
            self.put(&[if index == 0 { keyword } else { ", " }, &text]);
        }
    }

    /// Prints an enum. Unlike a message, it has no blank lines between sections.
    fn enumeration(&mut self, enumeration: &Enum) {
        self.visibility(enumeration.visibility);
        self.put(&["enum ", &enumeration.name, " {"]);
        self.section(
            !enumeration.reserved.is_empty()
                || !enumeration.options.is_empty()
                || !enumeration.constants.is_empty(),
        );
        self.indent += 1;
        enumeration
            .reserved
            .iter()
            .for_each(|spans| self.reserved(spans));
        self.shown(&enumeration.options)
            .iter()
            .for_each(|option| self.option_statement(option));

        for constant in &enumeration.constants {
            self.put(&[&constant.name, " = ", &constant.number.to_string()]);
            self.end_with_options(self.shown(&constant.options));
        }

        self.indent -= 1;
        self.put(&["}\n"]);
    }

    fn service(&mut self, service: &Service) {
        self.put(&["service ", &service.name, " {"]);
        self.option_statements(&service.options);

        self.print_indented(&service.methods, |printer, method| {
            let payload = |payload: &RpcMessageType| {
                format!(
                    "({}{})",
                    if payload.stream { "stream " } else { "" },
                    payload.name
                )
            };

            printer.put(&[
                "rpc ",
                &method.name,
                " ",
                &payload(&method.request),
                " returns ",
                &payload(&method.response),
            ]);

            if !printer.shown(&method.options).is_empty() {
                printer.put(&[" {"]);
                printer.option_statements(&method.options);
                printer.put(&["}"]);
            }
            printer.put(&[";\n"]);
        });

        self.put(&["}\n"]);
    }

    fn option_statements(&mut self, options: &[ProtoOption]) {
        self.print_indented(&self.shown(options), |printer, option| {
            printer.option_statement(option)
        });
    }

    fn option_statement(&mut self, option: &ProtoOption) {
        self.put(&["option "]);
        self.option(option);
        self.put(&[";\n"]);
    }

    fn end_with_options(&mut self, options: Vec<&ProtoOption>) {
        if !options.is_empty() {
            self.put(&[" "]);
            self.print_bracketed(&options, |printer, option| printer.option(option));
        }
        self.put(&[";\n"]);
    }

    /// Prints a bracketed list, on one line if it has a single item.
    fn print_bracketed<T>(&mut self, items: &[T], print: fn(&mut Printer, &T)) {
        if let [only] = items {
            self.put(&["["]);
            print(self, only);
            self.put(&["]"]);
        } else {
            self.lines(["[\n", "]"], items, print);
        }
    }

    /// Prints each item on a line of its own, with commas between them.
    fn lines<T>(&mut self, [open, close]: [&str; 2], items: &[T], print: fn(&mut Printer, &T)) {
        self.put(&[open]);
        self.indent += 1;
        for (index, item) in items.iter().enumerate() {
            print(self, item);
            self.put(&[if index + 1 < items.len() { ",\n" } else { "\n" }]);
        }
        self.indent -= 1;
        self.put(&[close]);
    }

    fn option(&mut self, option: &ProtoOption) {
        let (open, close) = if option.custom { ("(", ")") } else { ("", "") };
        self.put(&[
            open,
            &option.name,
            close,
            if matches!(option.value, Value::Member(_)) {
                "."
            } else {
                " = "
            },
        ]);
        match &option.value {
            Value::List(items) => self.print_bracketed(items, Printer::value),
            value => self.value(value),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Text(text) => self.put(&["\"", &escape_string(text), "\""]),
            Value::Number(text) | Value::Word(text) => self.put(&[text]),
            Value::Member(member) => self.option(member),
            Value::List(items) => self.lines(["[\n", "]"], items, Printer::value),
            Value::Map(map) => self.lines(
                ["{\n", "}"],
                &map.iter().collect::<Vec<_>>(),
                |printer, (key, value)| {
                    printer.put(&[key, ": "]);
                    printer.value(value);
                },
            ),
        }
    }
}

fn escape_string(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match ESCAPES.iter().find(|escape| escape.1 == character) {
            Some(escape) => escaped.extend(['\\', escape.0]),
            None => escaped.push(character),
        }
    }
    escaped
}
