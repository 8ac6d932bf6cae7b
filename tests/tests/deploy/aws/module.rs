//! Evaluates the Terraform module as Terraform does: variables, locals, templates and arguments of resources. Values
//! that only AWS knows have stand-ins. The provider's schema is checked by `tests/terraform/check.py`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use hcl::eval::{Context, Evaluate, FuncArgs, FuncDef, ParamType};
use hcl::{Block, Body, Expression, Identifier, Template, Value, value};
use serde_json::Value as Json;

type Map = hcl::Map<String, Value>;

/// The module with values for some variables.
pub(crate) struct Module {
    body: Body,
    known: Map,
}

/// A variable of a single instance of a resource: `each` or `count`.
type Scope = (&'static str, Value);

/// The arguments of an instance, without those whose changes Terraform ignores.
pub(crate) type Arguments = BTreeMap<String, Json>;

pub(crate) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tree").join("deploy/aws")
}

impl Module {
    /// Evaluates variables and locals. `settings` are variables of the module, and `ami`, which AWS changes.
    pub(crate) fn with(settings: &Json) -> Module {
        let mut files: Vec<_> =
            std::fs::read_dir(folder()).expect("the module").map(|file| file.expect("a file").path()).collect();
        files.retain(|file| file.extension().is_some_and(|end| end == "tf"));
        files.sort();
        let text: String = files.iter().map(|file| std::fs::read_to_string(file).expect("a file")).collect();
        let body = hcl::parse(&text).expect("HCL");
        let Ok(Value::Object(mut settings)) = hcl::value::to_value(settings) else {
            panic!("{settings} are no settings")
        };
        let ami = settings.swap_remove("ami").unwrap_or_else(|| "ami-1".into());
        let mut module = Module { known: stand_ins(&ami), body };
        module.set_variables(&settings);
        module.set_locals();
        module
    }

    fn set_variables(&mut self, settings: &Map) {
        let mut variables = Map::new();
        for block in blocks(&self.body, "variable") {
            let name = block.labels()[0].as_str().to_owned();
            let default = block.body().attributes().find(|attribute| attribute.key() == "default");
            let default = || default.map(|attribute| self.evaluate(attribute.expr(), None).expect("a default"));
            variables.extend(settings.get(&name).cloned().or_else(default).map(|value| (name, value)));
        }
        assert!(settings.keys().all(|key| variables.contains_key(key)), "variables that the module does not have");
        self.known.insert("var".to_owned(), variables.into());
    }

    /// Evaluates locals, which may refer to each other in any order. Skips those that need values without stand-ins.
    fn set_locals(&mut self) {
        let all = blocks(&self.body, "locals").flat_map(|block| block.body().attributes());
        let mut missing: Vec<(String, Expression)> =
            all.map(|attribute| (attribute.key().to_owned(), attribute.expr().clone())).collect();
        let mut locals = Map::new();
        loop {
            self.known.insert("local".to_owned(), locals.clone().into());
            let before = missing.len();
            missing.retain(|(name, expression)| match self.evaluate(expression, None) {
                Ok(value) => locals.insert(name.clone(), value).is_some(),
                Err(_) => true,
            });
            if missing.len() == before {
                return;
            }
        }
    }

    fn evaluate(&self, expression: &Expression, scope: Option<&Scope>) -> Result<Value, String> {
        let mut context = context();
        for (name, value) in &self.known {
            context.declare_var(Identifier::sanitized(name), value.clone());
        }
        if let Some((name, value)) = scope {
            context.declare_var(*name, value.clone());
        }
        expression.evaluate(&context).map_err(|error| error.to_string())
    }

    pub(crate) fn local(&self, name: &str) -> Json {
        let local = self.known["local"].as_object().and_then(|locals| locals.get(name));
        json(local.unwrap_or_else(|| panic!("local.{name} cannot be evaluated")))
    }

    pub(crate) fn output(&self, name: &str) -> Json {
        let block = blocks(&self.body, "output").find(|block| block.labels()[0].as_str() == name).expect("an output");
        json(&self.evaluate(attribute(block.body(), "value").expect("a value"), None).expect("an output"))
    }

    /// The instances of a resource by key: of `for_each`, a number for `count`, or an empty key.
    pub(crate) fn instances(&self, kind: &str, name: &str) -> BTreeMap<String, Arguments> {
        let block = self.resource(kind, name);
        let meta = |name| attribute(block.body(), name).map(|all| self.evaluate(all, None).expect("instances"));
        let scopes: Vec<(String, Option<Scope>)> = match (meta("for_each"), meta("count")) {
            (Some(Value::Object(all)), _) => {
                let scope = |(key, value): (String, Value)| {
                    let each = value!({ "key" = (key.clone()), "value" = value });
                    (key, Some(("each", each)))
                };
                all.into_iter().map(scope).collect()
            }
            (_, Some(count)) => {
                let scope = |index: u64| (index.to_string(), Some(("count", value!({ "index" = index }))));
                (0..count.as_u64().expect("a number")).map(scope).collect()
            }
            _ => vec![(String::new(), None)],
        };
        let mut skipped = ignored_changes(block);
        skipped.extend(["for_each", "count", "depends_on"].map(str::to_owned));
        let arguments = |scope: Option<&Scope>| {
            let mut arguments = Arguments::new();
            for attribute in
                block.body().attributes().filter(|attribute| !skipped.iter().any(|name| name == attribute.key()))
            {
                let value = self.evaluate(attribute.expr(), scope);
                let mut value = json(&value.unwrap_or_else(|error| panic!("{kind}.{name}: {error}")));
                if let Some(elements) = value.as_object_mut() {
                    elements.retain(|key, _| !skipped.contains(&format!("{}[\"{key}\"]", attribute.key())));
                }
                arguments.insert(attribute.key().to_owned(), value);
            }
            arguments
        };
        scopes.into_iter().map(|(key, scope)| (key, arguments(scope.as_ref()))).collect()
    }

    /// Whether Terraform refuses to destroy instances of a resource.
    pub(crate) fn prevents_destroy(&self, kind: &str, name: &str) -> bool {
        let lifecycle = blocks(self.resource(kind, name).body(), "lifecycle").next();
        let prevent = lifecycle.and_then(|lifecycle| attribute(lifecycle.body(), "prevent_destroy"));
        prevent == Some(&Expression::Bool(true))
    }

    /// Whether Terraform accepts a plan in which an instance of a resource has these attributes.
    pub(crate) fn accepts(&self, kind: &str, name: &str, attributes: Value) -> bool {
        let lifecycle = blocks(self.resource(kind, name).body(), "lifecycle").next().expect("a lifecycle");
        let conditions = ["precondition", "postcondition"].map(|kind| blocks(lifecycle.body(), kind));
        let scope = ("self", attributes);
        conditions.into_iter().flatten().all(|block| {
            let condition = attribute(block.body(), "condition").expect("a condition");
            self.evaluate(condition, Some(&scope)).expect("a condition") == Value::Bool(true)
        })
    }

    fn resource(&self, kind: &str, name: &str) -> &Block {
        let is_it = |block: &&Block| block.labels().iter().map(|label| label.as_str()).eq([kind, name]);
        self.body.blocks().find(is_it).unwrap_or_else(|| panic!("{kind}.{name} is not there"))
    }
}

fn json(value: &Value) -> Json {
    serde_json::to_value(value).expect("a value")
}

fn blocks<'a>(body: &'a Body, kind: &'a str) -> impl Iterator<Item = &'a Block> {
    body.blocks().filter(move |block| block.identifier() == kind)
}

fn attribute<'a>(body: &'a Body, name: &str) -> Option<&'a Expression> {
    body.attributes().find(|attribute| attribute.key() == name).map(|attribute| attribute.expr())
}

fn ignored_changes(block: &Block) -> Vec<String> {
    let lifecycle = blocks(block.body(), "lifecycle").next();
    match lifecycle.and_then(|lifecycle| attribute(lifecycle.body(), "ignore_changes")) {
        Some(Expression::Array(names)) => names.iter().map(ToString::to_string).collect(),
        Some(other) => panic!("{other} is no list"),
        None => vec![],
    }
}

/// Values of AWS, and ids of resources.
fn stand_ins(ami: &Value) -> Map {
    let subnet =
        |zone| value!({ "id" = (format!("private-{zone}")), "availability_zone" = (format!("eu-west-1{zone}")) });
    let subnets = Vec::from(['a', 'b', 'c'].map(subnet));
    let known = value!({
        "path" = { "module" = (folder().to_str().expect("a path")) }
        "data" = {
            "aws_region" = { "here" = { "region" = "eu-west-1" } }
            "aws_ssm_parameter" = { "ami" = { "name" = "ami", "value" = (ami.clone()) } }
        }
        "aws_lb" = { "this" = { "dns_name" = "balancer.example" } }
        "aws_s3_bucket" = { "store" = { "id" = "bucket" } }
        "aws_secretsmanager_secret" = { "this" = { "node" = { "id" = "node" }, "gateway" = { "id" = "gateway" } } }
        "aws_vpc" = { "this" = { "id" = "network" } }
        "aws_subnet" = { "private" = subnets }
        "aws_security_group" = { "balancer" = { "id" = "balancer" }, "node" = { "id" = "node" }, "gateway" = { "id" = "gateway" } }
        "aws_iam_instance_profile" = { "this" = { "node" = { "name" = "node" }, "gateway" = { "name" = "gateway" } } }
    });
    known.as_object().expect("an object").clone()
}

/// The Terraform functions that the module calls.
fn context() -> Context<'static> {
    let mut context = Context::new();
    let mut declare = |name: &str, parameters: usize, function| {
        context.declare_func(name, FuncDef::new(function, vec![ParamType::Any; parameters]));
    };
    declare("base64encode", 1, |args| Ok(args[0].clone()));
    declare("cidrhost", 2, |args| {
        let (network, _) = network(&args[0])?;
        Ok(Ipv4Addr::from(network + number(&args[1])?).to_string().into())
    });
    declare("cidrsubnet", 3, |args| {
        let (network, bits) = network(&args[0])?;
        let bits = bits + number(&args[1])?;
        Ok(format!("{}/{bits}", Ipv4Addr::from(network + (number(&args[2])? << (32 - bits)))).into())
    });
    declare("concat", 2, |args| Ok([array(&args[0])?.clone(), array(&args[1])?.clone()].concat().into()));
    declare("distinct", 1, |args| {
        let mut found = Vec::new();
        for value in array(&args[0])? {
            if !found.contains(value) {
                found.push(value.clone());
            }
        }
        Ok(found.into())
    });
    declare("floor", 1, |args| Ok((args[0].as_f64().ok_or("not a number")?.floor() as u64).into()));
    declare("join", 2, |args| {
        let parts: Result<Vec<_>, _> = array(&args[1])?.iter().map(text).collect();
        Ok(parts?.join(text(&args[0])?).into())
    });
    declare("jsonencode", 1, |args| {
        serde_json::to_string(&args[0]).map(Value::from).map_err(|error| error.to_string())
    });
    declare("length", 1, |args| Ok(array(&args[0])?.len().into()));
    declare("lookup", 3, |args| {
        let found = args[0].as_object().ok_or("not an object")?.get(text(&args[1])?);
        Ok(found.unwrap_or(&args[2]).clone())
    });
    declare("range", 1, |args| Ok((0..number(&args[0])?).map(Value::from).collect::<Vec<_>>().into()));
    declare("split", 2, |args| Ok(text(&args[1])?.split(text(&args[0])?).map(Value::from).collect::<Vec<_>>().into()));
    declare("strcontains", 2, |args| Ok(text(&args[0])?.contains(text(&args[1])?).into()));
    declare("templatefile", 2, template_file);
    declare("tostring", 1, |args| Ok(args[0].to_string().into()));
    declare("upper", 1, |args| Ok(text(&args[0])?.to_uppercase().into()));
    context
}

fn template_file(args: FuncArgs) -> Result<Value, String> {
    let file = std::fs::read_to_string(text(&args[0])?).map_err(|error| error.to_string())?;
    let mut context = context();
    for (name, value) in args[1].as_object().ok_or("not an object")? {
        context.declare_var(Identifier::sanitized(name), value.clone());
    }
    let template = Template::from_str(&file).map_err(|error| error.to_string())?;
    template.evaluate(&context).map(Value::from).map_err(|error| error.to_string())
}

fn text(value: &Value) -> Result<&str, String> {
    value.as_str().ok_or_else(|| format!("{value} is no text"))
}

fn number(value: &Value) -> Result<u32, String> {
    value.as_u64().and_then(|value| value.try_into().ok()).ok_or_else(|| format!("{value} is no number"))
}

fn array(value: &Value) -> Result<&Vec<Value>, String> {
    value.as_array().ok_or_else(|| format!("{value} is no list"))
}

fn network(value: &Value) -> Result<(u32, u32), String> {
    let (address, bits) = text(value)?.split_once('/').ok_or("no network")?;
    let address: Ipv4Addr = address.parse().map_err(|_| "no address")?;
    Ok((address.into(), bits.parse().map_err(|_| "no network")?))
}
