//! Pure: writes rustdoc's types, bounds and generics as Rust.
//!
//! What the product does not use becomes a `compile_error!`, so that nothing is left out in silence.

use rustdoc_types::{
    AssocItemConstraintKind as Binding, GenericArg, GenericArgs, GenericBound, GenericParamDef,
    GenericParamDefKind, Generics, Path, Term, TraitBoundModifier, Type, WherePredicate,
};

use crate::crates::{Crates, Key};

pub(crate) const UNKNOWN: &str = r#"compile_error!("tests/surface cannot write this yet")"#;

/// Where a type stands.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) crates: &'a Crates<'a>,
    pub(crate) item: Key,
    /// What is written for `Self`.
    pub(crate) this: &'a str,
    /// What is written for a lifetime that is left out.
    pub(crate) elided: &'a str,
}

impl Scope<'_> {
    pub(crate) fn type_(self, type_: &Type) -> String {
        match type_ {
            Type::ResolvedPath(path) => self.path(path),
            Type::Generic(name) if name == "Self" => self.this.to_owned(),
            Type::Primitive(name) if name == "never" => "!".to_owned(),
            Type::Generic(name) | Type::Primitive(name) => name.clone(),
            Type::Tuple(parts) => format!("({})", join(parts, "", |part| self.type_(part) + ",")),
            Type::Slice(element) => format!("[{}]", self.type_(element)),
            Type::Array { type_, len } => format!("[{}; {len}]", self.type_(type_)),
            Type::ImplTrait(bounds) => format!("(impl {})", self.bounds(bounds)),
            Type::DynTrait(object) => {
                let traits = object.traits.iter().map(|bound| self.path(&bound.trait_));
                let lifetime = object.lifetime.iter().map(|name| self.lifetime(name));
                format!(
                    "(dyn {})",
                    join(traits.chain(lifetime), " + ", String::from)
                )
            }
            Type::FunctionPointer(pointer) => {
                let inputs = pointer.sig.inputs.iter().map(|(_, input)| input);
                format!("fn{}", self.callable(inputs, pointer.sig.output.as_ref()))
            }
            Type::BorrowedRef {
                lifetime,
                is_mutable,
                type_,
            } => {
                let lifetime = self.lifetime(lifetime.as_deref().unwrap_or("'_"));
                let access = if *is_mutable { "mut " } else { "" };
                format!("&{lifetime} {access}{}", self.type_(type_))
            }
            Type::QualifiedPath {
                name,
                self_type,
                trait_: Some(trait_),
                ..
            } => {
                format!(
                    "<{} as {}>::{name}",
                    self.type_(self_type),
                    self.path(trait_)
                )
            }
            Type::QualifiedPath { .. }
            | Type::RawPointer { .. }
            | Type::Pat { .. }
            | Type::Infer => UNKNOWN.to_owned(),
        }
    }

    pub(crate) fn path(self, path: &Path) -> String {
        let arguments = path.args.as_deref().map(|args| self.arguments(args));
        self.crates.path(self.item.to(path.id)) + &arguments.unwrap_or_default()
    }

    pub(crate) fn output(self, output: Option<&Type>) -> String {
        join(output, "", |output| format!(" -> {}", self.type_(output)))
    }

    pub(crate) fn bounds(self, bounds: &[GenericBound]) -> String {
        join(bounds, " + ", |bound| match bound {
            GenericBound::TraitBound {
                modifier: TraitBoundModifier::Maybe,
                ..
            } => "?Sized".to_owned(),
            GenericBound::TraitBound { trait_, .. } => self.path(trait_),
            GenericBound::Outlives(name) => self.lifetime(name),
            GenericBound::Use(_) => "Sized".to_owned(),
        })
    }

    /// Returns the parameters in angle brackets, and the `where` clause.
    pub(crate) fn generics(self, all: &[&Generics]) -> (String, String) {
        let declare = |param: &GenericParamDef| {
            let name = &param.name;
            match &param.kind {
                GenericParamDefKind::Lifetime { outlives } => {
                    format!("{name}: {}", outlives.join(" + "))
                }
                GenericParamDefKind::Type { bounds, .. } => {
                    format!("{name}: {}", self.bounds(bounds))
                }
                GenericParamDefKind::Const { type_, .. } => {
                    format!("const {name}: {}", self.type_(type_))
                }
            }
        };
        let params = all.iter().flat_map(|generics| named_params(generics));
        let mut params: Vec<String> = params.map(declare).collect();
        params.extend((self.elided != "'_").then(|| self.elided.to_owned()));
        params.sort_by_key(|param| !param.starts_with('\''));
        let predicates = all.iter().flat_map(|generics| &generics.where_predicates);
        let predicates = join(predicates, ", ", |predicate| match predicate {
            WherePredicate::BoundPredicate { type_, bounds, .. } => {
                format!("{}: {}", self.type_(type_), self.bounds(bounds))
            }
            WherePredicate::LifetimePredicate { .. } | WherePredicate::EqPredicate { .. } => {
                UNKNOWN.to_owned()
            }
        });
        let params = join(&params, ", ", |param| {
            param.trim_end_matches(": ").to_owned()
        });
        (
            around("<", &params, ">"),
            around(" where ", &predicates, ""),
        )
    }

    fn arguments(self, arguments: &GenericArgs) -> String {
        match arguments {
            GenericArgs::AngleBracketed { args, constraints } => {
                let args = args.iter().map(|arg| match arg {
                    GenericArg::Lifetime(name) => self.lifetime(name),
                    GenericArg::Type(type_) => self.type_(type_),
                    GenericArg::Const(constant) => constant.expr.clone(),
                    GenericArg::Infer => "_".to_owned(),
                });
                let constraints = constraints.iter().map(|constraint| {
                    let name = &constraint.name;
                    match &constraint.binding {
                        Binding::Equality(Term::Type(type_)) => {
                            format!("{name} = {}", self.type_(type_))
                        }
                        Binding::Equality(Term::Constant(_)) => UNKNOWN.to_owned(),
                        Binding::Constraint(bounds) => format!("{name}: {}", self.bounds(bounds)),
                    }
                });
                around("<", &join(args.chain(constraints), ", ", String::from), ">")
            }
            GenericArgs::Parenthesized { inputs, output } => {
                self.callable(inputs.iter(), output.as_ref())
            }
            GenericArgs::ReturnTypeNotation => UNKNOWN.to_owned(),
        }
    }

    /// Returns what follows `fn` or `Fn`. A lifetime that is left out there belongs to each call.
    fn callable<'t>(self, inputs: impl Iterator<Item = &'t Type>, output: Option<&Type>) -> String {
        let inner = Self {
            elided: "'_",
            ..self
        };
        let inputs = join(inputs, ", ", |input| inner.type_(input));
        format!("({inputs}){}", inner.output(output))
    }

    fn lifetime(self, name: &str) -> String {
        if name == "'_" { self.elided } else { name }.to_owned()
    }
}

/// Returns the parameters but those that stand for an `impl Trait`.
pub(crate) fn named_params(generics: &Generics) -> impl Iterator<Item = &GenericParamDef> {
    let params = generics.params.iter();
    params.filter(|param| {
        !matches!(
            param.kind,
            GenericParamDefKind::Type {
                is_synthetic: true,
                ..
            }
        )
    })
}

pub(crate) fn join<T>(
    parts: impl IntoIterator<Item = T>,
    separator: &str,
    write: impl FnMut(T) -> String,
) -> String {
    Vec::from_iter(parts.into_iter().map(write)).join(separator)
}

/// Puts a text between two others, unless it is empty.
pub(crate) fn around(before: &str, text: &str, after: &str) -> String {
    match text {
        "" => String::new(),
        _ => format!("{before}{text}{after}"),
    }
}
