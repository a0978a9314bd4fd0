//! The jq function library: jaq's built-ins, minus those with side effects or environment access,
//! plus a few jq functions that jaq lacks or implements differently.

use jaq_core::load::parse::Def;
use jaq_core::native::{self, Filter, Fun, bome, unary, v};
use jaq_core::{Error, RunPtr, ValR, ValT};
use jaq_json::Val;

use super::metered::Metered;
use super::patterns::{self, RegexOutput};
use super::value::{Value, size};
use super::{json, meter};

/// The built-ins that would read the environment, write to the log or exit the process.
const EXCLUDED_FUNCTIONS: [&str; 7] = [
    "env",
    "halt",
    "halt_error",
    "debug",
    "debug_empty",
    "stderr",
    "stderr_empty",
];

const DEFINITIONS: &str = r#"
def IN(values): . as $wanted | any(values; . == $wanted);
def IN(source; values): any(source | IN(values); .);
def INDEX(source; name): reduce source as $row ({}; .[$row | name | tostring] = $row);
def INDEX(name): INDEX(.[]; name);
def leaf_paths: paths(scalars);
def tostream:
  def events($at):
    if (isarray or isobject) and length > 0 then
      keys_unsorted as $keys | ($keys[] as $key | .[$key] | events($at + [$key])), [$at + $keys[-1:]]
    else [$at, .] end;
  events([]);
# Each level is updated once, because the meter counts all that an update puts back.
def delpaths($paths):
  def from_start($length):
    if .[0] | isobject then
      [range($length)][.[0]] as $slice
      | if length == 1 then $slice[] | [.] else .[1:] | from_start($slice | length) | .[0] = ($slice[.[0]] | values) end
    elif .[0] | isnumber and . < 0 then .[0] += $length | select(.[0] >= 0) end;
  def without($paths):
    if $paths | any(. == []) then empty
    elif . != null then
      (if isarray then length as $length | $paths | map(from_start($length)) else $paths end) as $paths
      | reduce ($paths | group_by(.[0]) | reverse[]) as $same (.;
          if has($same[0][0]) then .[$same[0][0]] |= without($same | map(.[1:])) end)
    end;
  first(without($paths), null);
def del(f): delpaths([path(f)]);
def join($separator): [.[] | if . == null then "" else tostring end] | .[1:][] |= $separator + . | add // "";
def tonumber:
  if isstring and (startswith("0") or startswith("-0") or startswith("+")) then
    sub("^[+]?(?<sign>-?)0*(?<digit>[0-9])"; .sign + .digit)
  end
  | totype(isnumber; error("cannot parse as number"));
def from_entries:
  reduce .[] as $entry ({}; . + ($entry | {(.key // .Key // .name // .Name | tostring): (if has("value") then .value else .Value end)}));
def scan(re; flags): matches(re; "g" + flags)[] | map(.string) | if length > 1 then .[1:] else .[0] end;
def scan(re): scan(re; "");
def @csv:
  map(if isstring then "\"" + (. / "\"" | join("\"\"")) + "\"" elif isarray or isobject then error("a cell cannot be an array or an object") end)
  | join(",");
def @tsv:
  def escape($raw; $escaped): . / $raw | join($escaped);
  map(if . == null then "" else tostring end | escape("\\"; "\\\\") | escape("\t"; "\\t") | escape("\n"; "\\n") | escape("\r"; "\\r"))
  | join("\t");
"#;

pub(super) fn definitions() -> Vec<Def> {
    let own = jaq_core::load::parse(DEFINITIONS, |parser| parser.defs())
        .expect("the definitions above are valid");
    let all = jaq_core::defs()
        .chain(jaq_std::defs())
        .chain(jaq_json::defs())
        .chain(own);
    // Drop jaq definitions that would shadow our native function of the same name.
    all.filter(|definition| {
        !EXCLUDED_FUNCTIONS.contains(&definition.name)
            && (definition.name, definition.args.len()) != ("test", 2)
    })
    .collect()
}

pub(super) fn functions() -> Vec<Fun<Metered>> {
    // The first six are reimplemented because jaq-json defines them only for its own value type.
    let own: [Filter<RunPtr<Metered>>; 10] = [
        ("tojson", v(0), |call| bome(Ok(call.1.to_json()))),
        ("fromjson", v(0), |call| bome(from_json(call.1))),
        ("length", v(0), |call| bome(length(call.1))),
        ("has", v(1), |call| unary(call, has)),
        ("contains", v(1), |call| {
            unary(call, |whole, part| Ok(contains(&whole.0, &part.0).into()))
        }),
        ("indices", v(1), |call| unary(call, indices)),
        ("test", v(2), |call| {
            bome(patterns::apply(call, RegexOutput::Test))
        }),
        ("matches", v(2), |call| {
            bome(patterns::apply(call, RegexOutput::Matches))
        }),
        ("split_", v(2), |call| {
            bome(patterns::apply(call, RegexOutput::Rest))
        }),
        ("split_matches", v(2), |call| {
            bome(patterns::apply(call, RegexOutput::Both))
        }),
    ];

    let all = jaq_core::funs::<Metered>().chain(jaq_std::funs::<Metered>());
    let mut functions: Vec<Fun<Metered>> = all
        .filter(|(name, ..)| {
            !EXCLUDED_FUNCTIONS.contains(name)
                && own.iter().all(|replacement| replacement.0 != *name)
        })
        .collect();
    functions.extend(own.map(native::run::<Metered>));
    functions
}

fn from_json(text: Value) -> ValR<Value> {
    let Val::TStr(bytes) = &text.0 else {
        return Err(Error::typ(text, "string"));
    };
    meter::charge_allocation(bytes.len());
    let value = json::read(bytes, None)
        .map_err(|_| Error::<Value>::str(format_args!("cannot parse {text} as JSON")))?;
    meter::charge_allocation(size(&value));
    Ok(Value(value))
}

fn length(value: Value) -> ValR<Value> {
    match &value.0 {
        Val::Null => Ok(0usize.into()),
        Val::Bool(_) => Err(Error::str(format_args!("{value} has no length"))),
        Val::Num(_) if value.0 < Val::from(0usize) => -value,
        Val::Num(_) => Ok(value),
        Val::TStr(bytes) | Val::BStr(bytes) => {
            meter::charge_read(bytes.len());
            Ok(char_count(bytes).into())
        }
        Val::Arr(items) => Ok(items.len().into()),
        Val::Obj(members) => Ok(members.len().into()),
    }
}

fn char_count(text: &[u8]) -> usize {
    text.iter()
        .filter(|byte| !matches!(byte, 0x80..0xc0))
        .count()
}

fn has(value: Value, key: Value) -> ValR<Value> {
    meter::charge_read(size(&key.0));
    match (&value.0, &key.0) {
        (Val::Null, _) => Ok(false.into()),
        (Val::Obj(members), name) => Ok(members.contains_key(name).into()),
        (Val::Arr(items), at @ Val::Num(_)) => Ok((Val::from(0usize)..Val::from(items.len()))
            .contains(at)
            .into()),
        _ => Err(Error::index(value, key)),
    }
}

fn contains(whole: &Val, part: &Val) -> bool {
    meter::charge_read(0);
    match (whole, part) {
        (Val::TStr(whole), Val::TStr(part)) => {
            meter::charge_read(whole.len());
            memchr::memmem::find(whole, part).is_some()
        }
        (Val::Arr(whole), Val::Arr(parts)) => parts
            .iter()
            .all(|part| whole.iter().any(|item| contains(item, part))),
        (Val::Obj(whole), Val::Obj(parts)) => parts
            .iter()
            .all(|(name, part)| whole.get(name).is_some_and(|member| contains(member, part))),
        _ => whole == part,
    }
}

fn indices(whole: Value, part: Value) -> ValR<Value> {
    match (&whole.0, &part.0) {
        (Val::Null, _) | (Val::Arr(_), Val::Arr(_)) => whole.index(&part),
        (Val::Arr(_), _) => whole.index(&Value::from_iter([part])),
        (Val::TStr(text), Val::TStr(wanted)) => {
            meter::charge_read(text.len().saturating_mul(wanted.len().div_ceil(16)));
            // Pair each character index with its byte offset.
            let starts = (0..text.len())
                .filter(|at| char_count(&text[*at..=*at]) == 1)
                .enumerate();
            Ok(starts
                .filter(|(_, at)| !wanted.is_empty() && text[*at..].starts_with(wanted))
                .map(|(index, _)| Value::from(index))
                .collect())
        }
        _ => Err(Error::index(whole, part)),
    }
}
