//! Parses a partial command line into its command, flags and operands.
//!
//! Unlike the real argument parser, this one accepts a partial line and skips unknown arguments.

use std::collections::BTreeMap;

use clap::{Arg, Command};
use ottla_admin_tools::{configs, run_class};
use ottla_cli::args;
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;

use super::cluster::ConnectionArgs;
use super::kinds::{self, Kind};
use super::short_operands;
use crate::short::{self, ShortCommand};
use crate::{OwnCommand, TOOLS, schemas};

/// Commands that default to the local broker, in addition to the short commands.
const LOCAL_BROKER_COMMANDS: [&str; 4] = ["browse", "connect", "copy", "health"];

pub(super) struct Invocation {
    /// The `ottla` subcommand name of the underlying tool or command.
    pub(super) program: String,
    pub(super) command: Command,
    /// Flag ids and values. Topic and entity operands are stored as their equivalent flags.
    flags: Vec<(String, String)>,
    pub(super) operands: Vec<String>,
    /// The flag that awaits a value, and whether the value is required.
    pub(super) pending: Option<(Arg, bool)>,
    /// Whether `--` has ended the flags.
    pub(super) has_only_operands: bool,
    /// The candidate subcommands, if the next operand may be a verb.
    pub(super) verbs: Vec<&'static ShortCommand>,
    /// The kind of the next operand, and whether it is a list.
    pub(super) next_operand: Option<(Kind, bool)>,
    has_local_broker: bool,
    variables: BTreeMap<String, String>,
}

impl Invocation {
    /// Parses the arguments after `ottla`. Returns `None` for an unknown command.
    pub(super) fn read(
        session: &Session,
        own: &[OwnCommand],
        words: &[String],
    ) -> Option<Invocation> {
        let (noun, words) = words.split_first()?;
        let shorts = short::find_by_noun(noun);
        let noun = shorts.first().map_or(noun.as_str(), |short| short.nouns[0]);
        let tool = TOOLS
            .iter()
            .find(|tool| tool.noun() == noun || tool.name == noun);

        Some(match (tool, shorts.first()) {
            (Some(tool), Some(_)) => Invocation::from_noun(session, tool, shorts, words),
            (Some(tool), None) => Invocation {
                has_local_broker: !session.compat(),
                ..Invocation::from_tool(session, tool, words)
            },
            (None, Some(short)) => {
                Invocation::parse_words(session, short.tool.noun(), short.command(), words)
                    .with_short_command(short)
            }
            (None, None) => {
                let command = own
                    .iter()
                    .map(|own| (own.command)())
                    .find(|command| command.get_name() == noun)?;
                Invocation {
                    has_local_broker: LOCAL_BROKER_COMMANDS.contains(&noun),
                    ..Invocation::parse_words(session, noun, command, words)
                }
                .with_operands()
            }
        })
    }

    /// Parses the arguments of a Kafka tool.
    pub(super) fn from_tool(session: &Session, tool: &Tool, words: &[String]) -> Invocation {
        // For `kafka-run-class`, complete the words after the class as those of its tool.
        let tool_of = |word: &String| {
            run_class::CLASSES
                .iter()
                .find(|(_, class, former)| class == word || former.contains(&word.as_str()))
        };
        let class = words
            .iter()
            .enumerate()
            .filter(|_| tool.name == run_class::TOOL.name)
            .find_map(|(at, word)| Some((at, tool_of(word)?.0)));
        let meant = class.and_then(|(at, name)| {
            Some((
                TOOLS.iter().find(|tool| tool.name == name)?,
                &words[at + 1..],
            ))
        });
        let (tool, words) = meant.unwrap_or((tool, words));
        Invocation::parse_words(session, tool.noun(), (tool.command)(), words).with_operands()
    }

    /// Parses the arguments of a command like `topics`, which has Kafka-style and short forms.
    fn from_noun(
        session: &Session,
        tool: &Tool,
        shorts: Vec<&'static ShortCommand>,
        words: &[String],
    ) -> Invocation {
        let kafka_style = Invocation::from_tool(session, tool, words);
        let is_action = |arg: &Arg| {
            arg.get_help_heading() == Some("Actions") && kafka_style.has(arg.get_id().as_str())
        };
        if kafka_style.command.get_arguments().any(is_action) {
            return Invocation {
                has_local_broker: !session.compat(),
                ..kafka_style
            };
        }

        for short in shorts.iter().filter(|short| {
            words
                .iter()
                .any(|word| short.verbs.contains(&word.as_str()))
        }) {
            let mut call =
                Invocation::parse_words(session, short.tool.noun(), short.command(), words);
            if call
                .operands
                .first()
                .is_some_and(|verb| short.verbs.contains(&verb.as_str()))
            {
                call.operands.remove(0);
                return call.with_short_command(short);
            }
        }

        // Both forms are still possible, unless a one-letter flag implies the short form.
        let has_letter = words
            .iter()
            .any(|word| word.len() == 2 && word.starts_with('-'));
        let call = if has_letter {
            Invocation::parse_words(session, tool.noun(), shorts[0].command(), words)
        } else {
            kafka_style
        };

        Invocation {
            verbs: if call.operands.is_empty() {
                shorts
            } else {
                Vec::new()
            },
            has_local_broker: true,
            ..call
        }
    }

    /// Sorts the finished words into flags and operands, and notes a flag that awaits its value.
    fn parse_words(
        session: &Session,
        program: &str,
        command: Command,
        words: &[String],
    ) -> Invocation {
        let mut flags = Vec::new();
        let mut operands = Vec::new();
        let mut pending = None::<(&Arg, bool)>;
        let mut has_only_operands = false;
        for word in words {
            let is_flag = word.starts_with('-') && !has_only_operands;
            let (arg, value) = match pending.take() {
                Some((arg, is_required)) if is_required || !is_flag => (arg, Some(word.clone())),
                _ if is_flag => {
                    has_only_operands = word == "--";
                    let Some(flag_and_value) = args::resolve_flag(&command, word) else {
                        continue;
                    };
                    flag_and_value
                }
                // An empty argument is most likely an unset shell variable.
                _ => {
                    operands.extend(Some(word.clone()).filter(|word| !word.is_empty()));
                    continue;
                }
            };

            let takes_values = arg.get_action().takes_values();
            let count = arg.get_num_args().unwrap_or_default();
            pending = match value {
                Some(_) => (count.max_values() > 1).then_some((arg, false)),
                None => takes_values.then_some((arg, count.min_values() > 0)),
            };
            if value.is_some() || !takes_values {
                flags.push((arg.get_id().to_string(), value.unwrap_or_default()));
            }
        }

        let pending = pending.map(|(arg, is_required)| (arg.clone(), is_required));
        let program = program.to_owned();
        let variables = session.variables().clone();
        let verbs = Vec::new();
        Invocation {
            program,
            command,
            flags,
            operands,
            pending,
            has_only_operands,
            verbs,
            next_operand: None,
            has_local_broker: false,
            variables,
        }
    }

    fn with_short_command(mut self, short: &ShortCommand) -> Invocation {
        let next_operand = short_operands::read(short, &self.operands, &mut self.flags);
        Invocation {
            next_operand,
            has_local_broker: true,
            ..self
        }
    }

    /// Parses the positional arguments of a command other than a short command.
    fn with_operands(mut self) -> Invocation {
        let count = self.operands.len();
        let action = self.operands.first().map(String::as_str);
        let next = match (self.program.as_str(), action) {
            ("schemas", Some(action)) => {
                let operands = schemas::ACTIONS
                    .iter()
                    .find(|known| known.name == action)
                    .map_or(&[][..], |action| action.operands);
                self.flags.extend(
                    self.operands
                        .get(1)
                        .map(|subject| ("subject".to_owned(), subject.clone())),
                );
                operands.get(count - 1).and_then(|operand| {
                    kinds::kind_by_value_name("schemas", operand.trim_matches(['[', ']']))
                })
            }
            ("connect", Some(action)) => (["create", "apply"].contains(&action)
                || action.contains(['.', '/']))
            .then_some(Kind::Files),
            ("connect-standalone", _) => Some(Kind::Files),
            ("profile", Some("list" | "create")) => None,
            _ => {
                if let Some(topic) = action.filter(|_| {
                    self.command
                        .get_positionals()
                        .any(|arg| kinds::value_name(arg) == "TOPIC")
                }) {
                    self.flags.push(("topic".to_owned(), topic.to_owned()));
                }
                self.command
                    .get_positionals()
                    .nth(count)
                    .and_then(|arg| kinds::kind_of_arg(&self.program, arg))
            }
        };

        let is_list = self.program == "copy" && self.operands.is_empty();
        Invocation {
            next_operand: next.map(|kind| (kind, is_list)),
            ..self
        }
    }

    fn has(&self, id: &str) -> bool {
        self.flags.iter().any(|(given, _)| given == id)
    }

    /// Returns the last value of a flag.
    pub(super) fn value(&self, id: &str) -> Option<&str> {
        self.flags
            .iter()
            .rev()
            .find(|(given, _)| given == id)
            .map(|(_, value)| value.as_str())
    }

    /// Returns the `--entity-type` value of the last entity on a `kafka-configs` line.
    pub(super) fn entity_type(&self) -> Option<&'static str> {
        let type_of = |(id, value): &(String, String)| {
            configs::TYPE_FLAGS
                .into_iter()
                .find(|(flag, type_)| id == flag || (id == "entity-type" && value == type_))
        };
        self.flags
            .iter()
            .rev()
            .filter(|_| self.program == "configs")
            .find_map(type_of)
            .map(|(_, type_)| type_)
    }

    /// Returns the subject given by `flag` (such as `value-subject`), or the topic's default.
    pub(super) fn subject(&self, flag: &str) -> Option<String> {
        let of_topic = || {
            Some(format!(
                "{}-{}",
                self.value("topic")?,
                flag.strip_suffix("-subject")?
            ))
        };
        self.value(flag).map(str::to_owned).or_else(of_topic)
    }

    /// Returns the connection settings of the cluster to query for the word at the cursor.
    pub(super) fn address(&self) -> ConnectionArgs {
        // The target of `ottla copy` may be in a different cluster.
        let completes_target = self.program == "copy"
            && (self.has("from-file") || (self.pending.is_none() && !self.operands.is_empty()));

        let of_target = |(id, value): &(String, String)| {
            let id = id.strip_prefix("to-").filter(|id| {
                [
                    "profile",
                    "bootstrap-server",
                    "command-config",
                    "connect-to",
                ]
                .contains(id)
            })?;
            Some((id.to_owned(), value.clone()))
        };

        let target: Vec<(String, String)> = self
            .flags
            .iter()
            .filter(|_| completes_target)
            .filter_map(of_target)
            .collect();

        ConnectionArgs::new(
            if target.is_empty() {
                &self.flags
            } else {
                &target
            },
            self.variables.clone(),
            self.has_local_broker,
        )
    }
}
