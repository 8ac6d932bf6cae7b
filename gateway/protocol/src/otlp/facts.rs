//! What one stored span or log record says about its run, in the dialects of the frameworks. Any client can append to
//! the stream of a trace, so an event can be any JSON.

use ursula_common::json::{Scanner, member};

use super::texts::{self, elements, members, unquoted};

/// The attributes that name a conversation, a model and a user, the best first.
pub(super) const CONVERSATION: [&str; 3] = ["gen_ai.conversation.id", "session.id", "langsmith.metadata.thread_id"];
pub(super) const MODEL: [&str; 3] = ["gen_ai.response.model", "gen_ai.request.model", "llm.model_name"];
pub(super) const USER: [&str; 4] =
    ["user.id", "enduser.id", "langsmith.metadata.user_id", "traceloop.association.properties.user_id"];
const INPUT_TOKENS: [&str; 3] = ["gen_ai.usage.input_tokens", "gen_ai.usage.prompt_tokens", "llm.token_count.prompt"];
const OUTPUT_TOKENS: [&str; 3] =
    ["gen_ai.usage.output_tokens", "gen_ai.usage.completion_tokens", "llm.token_count.completion"];
/// The attributes that say what a span does.
const OPERATION: [&str; 4] =
    ["gen_ai.operation.name", "openinference.span.kind", "llm.request.type", "traceloop.span.kind"];
pub(super) const PYDANTIC_MESSAGES: &str = "pydantic_ai.all_messages";
/// The flags of a span whose parent is known to be in another process.
const REMOTE_PARENT: u64 = 0x300;

/// What a span does in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Agent,
    /// A part of an agent's loop, such as a node of a graph.
    Step,
    Model,
    Tool,
    /// A web request, a query and so on.
    Other,
}

/// The members of an event. Texts are still JSON, and empty if they are missing.
#[derive(Debug, Default)]
pub(super) struct Facts<'a> {
    pub(super) is_span: bool,
    pub(super) id: u64,
    /// 0 for a root.
    pub(super) parent: u64,
    pub(super) has_remote_parent: bool,
    /// Nanoseconds since 1970. A log record has only a start.
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) name: &'a str,
    pub(super) scope: &'a str,
    pub(super) events: &'a str,
    pub(super) body: &'a str,
    pub(super) attributes: Pairs<'a>,
    pub(super) resource: Pairs<'a>,
    status: &'a str,
}

impl<'a> Facts<'a> {
    /// `None` if the event is neither a span nor a log record.
    pub(super) fn of(event: &'a str) -> Option<Self> {
        let mut facts = Facts::default();
        let mut scanner = Scanner::new(event);
        let mut kind = "";
        while let Some(name) = scanner.name() {
            match unquoted(name) {
                "type" => kind = unquoted(scanner.value()),
                "attributes" => facts.attributes = Pairs::scan(&mut scanner),
                "resource" => facts.resource = Pairs::scan(&mut scanner),
                name => facts.set(name, scanner.value()),
            }
        }
        facts.is_span = kind == "span" && facts.id != 0;
        (facts.is_span || kind == "log").then_some(facts)
    }

    fn set(&mut self, name: &str, value: &'a str) {
        let id = || u64::from_str_radix(unquoted(value), 16).unwrap_or(u64::MAX);
        let number = || value.parse::<u64>().unwrap_or(0);
        match name {
            "span_id" => self.id = id(),
            "parent_span_id" => self.parent = id(),
            "flags" => self.has_remote_parent = number() & REMOTE_PARENT == REMOTE_PARENT,
            "start_time_unix_nano" | "time_unix_nano" => self.start = number(),
            "observed_time_unix_nano" if self.start == 0 => self.start = number(),
            "end_time_unix_nano" => self.end = number(),
            "name" | "event_name" => self.name = value,
            "scope" => self.scope = value,
            "events" => self.events = value,
            "body" => self.body = value,
            "status" => self.status = value,
            _ => {}
        }
    }

    pub(super) fn role(&self) -> Role {
        for operation in OPERATION.iter().filter_map(|name| self.attributes.get(name)) {
            return match unquoted(operation) {
                "chat" | "generate_content" | "text_completion" | "completion" | "LLM" => Role::Model,
                "execute_tool" | "TOOL" | "tool" => Role::Tool,
                "CHAIN" if self.scope.contains("openai_agents") => Role::Step,
                "chain" | "CHAIN" | "AGENT" if self.is_graph_node() => Role::Step,
                "invoke_agent" | "invoke_workflow" | "chain" | "CHAIN" | "AGENT" | "workflow" | "agent" => Role::Agent,
                _ => continue,
            };
        }
        Role::Other
    }

    /// The nodes of LangGraph have the same kind as their graph.
    fn is_graph_node(&self) -> bool {
        self.attributes.get("langsmith.metadata.langgraph_node").is_some()
            || self.attributes.get("metadata").is_some_and(|metadata| metadata.contains("langgraph_node"))
    }

    /// The tokens of the input and of the output, if the span reports either.
    pub(super) fn usage(&self) -> Option<[u32; 2]> {
        let count = |names: &[&str]| unquoted(self.attributes.first(names)?).parse::<f64>().ok();
        match [count(&INPUT_TOKENS), count(&OUTPUT_TOKENS)] {
            [None, None] => None,
            counts => Some(counts.map(|count| count.unwrap_or(0.0) as u32)),
        }
    }

    /// The message of a failed span, which can be empty.
    pub(super) fn error(&self) -> Option<String> {
        if member(self.status, "code").map(unquoted) != Some("error") {
            return self.is_cancelled().then(|| "the run was cancelled before it had a result".to_owned());
        }
        let exception = |event| texts::text(member(member(event, "attributes")?, "exception.message")?);
        let own = member(self.status, "message").and_then(texts::text);
        let message = own.or_else(|| elements(self.events).find_map(exception)).unwrap_or_default();
        // LangChain adds the traceback to the message.
        let cause = message.split("Traceback (most recent call last)").next().filter(|cause| !cause.is_empty());
        Some(texts::cut(cause.unwrap_or(&message).trim_end()))
    }

    /// After a timeout or the loss of its client, an agent of Pydantic AI has no error, and only lacks its result.
    fn is_cancelled(&self) -> bool {
        // Without content, no agent has a result; but one without any message has not got an answer.
        let needs_result = |messages: &str| unquoted(messages) == "[]" || messages.contains(r#"\"content\":"#);
        self.attributes.get(PYDANTIC_MESSAGES).is_some_and(needs_result)
            && self.attributes.get("final_result").is_none()
    }

    /// The first of these attributes, of the event or else of its resource.
    pub(super) fn label(&self, names: &[&str]) -> Option<String> {
        self.attributes.label(names).or_else(|| self.resource.label(names))
    }
}

/// The members of an object: names without their quotes, and values as JSON.
#[derive(Debug, Default)]
pub(super) struct Pairs<'a>(pub(super) Vec<(&'a str, &'a str)>);

impl<'a> Pairs<'a> {
    /// As many as a span of OTLP can have.
    const MAX: usize = 100_000;

    pub(super) fn of(object: &'a str) -> Self {
        Pairs(members(object).take(Self::MAX).collect())
    }

    /// Passes the next value only once, because attributes are most of a span.
    fn scan(scanner: &mut Scanner<'a>) -> Self {
        let mut pairs = Vec::with_capacity(16);
        if scanner.peek() != Some(b'{') {
            scanner.value();
            return Pairs(pairs);
        }
        while let Some(name) = scanner.name() {
            let value = scanner.value();
            if pairs.len() < Self::MAX {
                pairs.push((unquoted(name), value));
            }
        }
        Pairs(pairs)
    }

    pub(super) fn get(&self, name: &str) -> Option<&'a str> {
        self.0.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
    }

    pub(super) fn first(&self, names: &[&str]) -> Option<&'a str> {
        names.iter().find_map(|name| self.get(name))
    }

    pub(super) fn label(&self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| texts::label(self.get(name)?))
    }
}
