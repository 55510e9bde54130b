//! Replaces the operators of an expression whose results in jaq differ from those in jq.
//!
//! Operators cannot be redefined, so they become calls of functions. The product also checks the size of a
//! repeated string, as in `"-" * 80`: it is the only operation that makes a value of any size in one step, so
//! the budget would notice it too late.

use std::mem::take;

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Pattern, Term};
use jaq_core::ops::Math;
use jaq_core::path::Part;
use jaq_json::{Error, Num, Val, ValR};
use jaq_std::ValT;

use super::budget::{Excess, MAX_MEMORY};

/// The functions that [`replace`] calls, besides the native ones.
pub(super) const DEFINITIONS: &str = "
    def _update_times(f; $by): f |= _times(.; $by);
    def _update_quotient(f; $by): f |= _quotient(.; $by);
    def _update_remainder(f; $by): f |= _remainder(.; $by);
    def _update(f; with): f |= first(with);
    def _delete(f): delpaths([path(f)]);
";
/// The variable for the right operand.
const RIGHT: &str = "$_right";

/// Multiplies two values. Ends the expression if the result would be too long a string.
pub(super) fn times(left: Val, right: Val) -> ValR {
    if let (Val::TStr(text) | Val::BStr(text), count @ Val::Num(_))
    | (count @ Val::Num(_), Val::TStr(text) | Val::BStr(text)) = (&left, &right)
    {
        let most = MAX_MEMORY.checked_div(text.len());
        if most.is_some_and(|most| *count > Val::from(most)) {
            Excess::Memory.raise();
        }
        if count.as_f64() == Some(0.0) {
            return Ok(String::new().into());
        }
    }
    left * right
}

pub(super) fn quotient(left: Val, right: Val) -> ValR {
    refuse_zero(&left, &right)?;
    left / right
}

/// The remainder of the integer parts of two numbers.
pub(super) fn remainder(left: Val, right: Val) -> ValR {
    let [left, right] = [left, right].map(|value| match (&value, value.as_f64()) {
        (Val::Num(Num::Float(_) | Num::Dec(_)), Some(number)) if !number.is_nan() => {
            Val::from(number as isize)
        }
        _ => value,
    });
    refuse_zero(&left, &right)?;
    left % right
}

fn refuse_zero(left: &Val, right: &Val) -> Result<(), Error> {
    match left.as_f64().and(right.as_f64()) {
        Some(0.0) => Err(Error::str(format!("{left} cannot be divided by zero"))),
        _ => Ok(()),
    }
}

/// Replaces the operators in `term`, and writes the values within its strings as jq does.
pub(super) fn replace(term: &mut Term<&str>) {
    children(term).into_iter().for_each(replace);

    match term {
        Term::Str(None, _) => {
            for inner in children(term) {
                let text = Term::Call("_text", Vec::new());
                *inner = Term::BinOp(take(inner).into(), BinaryOp::Pipe(None), text.into());
            }
        }
        // Of two operands with several results, the right one changes more slowly.
        Term::BinOp(left, BinaryOp::Math(_) | BinaryOp::Cmp(_), right)
            if !has_one_result(left) && !has_one_result(right) =>
        {
            let values = std::mem::replace(right, Term::Var(RIGHT).into());
            replace_operator(term);
            let binding = BinaryOp::Pipe(Some(Pattern::Var(RIGHT)));
            *term = Term::BinOp(values, binding, take(term).into());
        }
        _ => replace_operator(term),
    }
}

fn replace_operator(term: &mut Term<&str>) {
    let Term::BinOp(left, operator, right) = term else { return };
    let function = match (operator, &**right) {
        (BinaryOp::Math(Math::Mul), _) => "_times",
        (BinaryOp::Math(Math::Div), _) => "_quotient",
        (BinaryOp::Math(Math::Rem), _) => "_remainder",
        (BinaryOp::UpdateMath(Math::Mul), _) => "_update_times",
        (BinaryOp::UpdateMath(Math::Div), _) => "_update_quotient",
        (BinaryOp::UpdateMath(Math::Rem), _) => "_update_remainder",
        (BinaryOp::Update, Term::Call("empty", arguments)) if arguments.is_empty() => {
            return *term = Term::Call("_delete", vec![take(left)]);
        }
        (BinaryOp::Update, _) => "_update",
        _ => return,
    };
    *term = Term::Call(function, vec![take(left), take(right)]);
}

/// Whether `term` certainly has no more than one result.
fn has_one_result(term: &Term<&str>) -> bool {
    match term {
        Term::Id | Term::Num(_) | Term::Var(_) | Term::Arr(_) => true,
        Term::Str(_, parts) => parts.iter().all(|part| !matches!(part, StrPart::Term(_))),
        Term::Path(start, path) => {
            let is_single =
                |part: &Part<_>| matches!(part, Part::Index(key) if has_one_result(key));
            has_one_result(start) && path.0.iter().all(|(part, _)| is_single(part))
        }
        _ => false,
    }
}

/// The terms directly within `term`.
fn children<'t, 's>(term: &'t mut Term<&'s str>) -> Vec<&'t mut Term<&'s str>> {
    let mut all = Vec::new();
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Break(_) | Term::Var(_) => {}
        Term::Str(_, parts) => all.extend(parts.iter_mut().filter_map(|part| match part {
            StrPart::Term(inner) => Some(inner),
            StrPart::Str(_) | StrPart::Char(_) => None,
        })),
        Term::Arr(items) => all.extend(items.as_deref_mut()),
        Term::Obj(entries) => {
            for (key, value) in entries {
                all.push(key);
                all.extend(value);
            }
        }
        Term::Neg(inner) | Term::Label(_, inner) => all.push(&mut **inner),
        Term::BinOp(left, operator, right) => {
            all.extend([&mut **left, &mut **right]);
            if let BinaryOp::Pipe(Some(pattern)) = operator {
                add_keys(pattern, &mut all);
            }
        }
        Term::Fold(_, source, pattern, steps) => {
            all.push(source);
            add_keys(pattern, &mut all);
            all.extend(steps);
        }
        Term::TryCatch(tried, handler) => {
            all.push(tried);
            all.extend(handler.as_deref_mut());
        }
        Term::IfThenElse(branches, otherwise) => {
            all.extend(branches.iter_mut().flat_map(|(condition, then)| [condition, then]));
            all.extend(otherwise.as_deref_mut());
        }
        Term::Def(definitions, rest) => {
            all.extend(definitions.iter_mut().map(|definition| &mut definition.body));
            all.push(rest);
        }
        Term::Call(_, arguments) => all.extend(arguments),
        Term::Path(start, path) => {
            all.push(start);
            for (part, _) in &mut path.0 {
                match part {
                    Part::Index(index) => all.push(index),
                    Part::Range(from, to) => all.extend(from.iter_mut().chain(to)),
                }
            }
        }
    }
    all
}

/// Adds the terms that compute the keys in `pattern`, such as `f` in `{(f): $x}`.
fn add_keys<'t, 's>(pattern: &'t mut Pattern<&'s str>, all: &mut Vec<&'t mut Term<&'s str>>) {
    match pattern {
        Pattern::Var(_) => {}
        Pattern::Arr(items) => items.iter_mut().for_each(|item| add_keys(item, all)),
        Pattern::Obj(entries) => {
            for (key, value) in entries {
                all.push(key);
                add_keys(value, all);
            }
        }
    }
}
