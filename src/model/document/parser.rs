//! Parses conditions and assignments in a subset of Cosmos DB's SQL.
//!
//! `IS NULL`, `COALESCE` and `now()` are accepted too, so that a table's mapping carries over.

use serde_json::{Value, json};

use super::condition::ComparisonOperator;
use super::lexer::{QueryToken, tokenize};
use super::{Clock, DocumentCondition, Operand, PropertyAssignment, PropertyPath};

type Result<T> = std::result::Result<T, String>;

const MAX_DEPTH: usize = 32;
/// A patch has at most ten operations, and outboxd adds its own.
const MAX_ASSIGNMENTS: usize = 6;

impl DocumentCondition {
    pub(crate) fn parse(sql: &str) -> Result<Self> {
        Parser::parse_all(sql, Parser::disjunction)
    }
}

impl PropertyAssignment {
    /// Parses a comma-separated list of assignments.
    pub(crate) fn parse_list(sql: &str) -> Result<Vec<Self>> {
        let list = Parser::parse_all(sql, |parser| parser.list(",", Parser::assignment))?;
        match list.len() > MAX_ASSIGNMENTS {
            true => Err(format!("it has more than {MAX_ASSIGNMENTS} assignments")),
            false => Ok(list),
        }
    }
}

struct Parser<'t> {
    tokens: Vec<QueryToken<'t>>,
    position: usize,
    depth: usize,
}

impl<'t> Parser<'t> {
    fn parse_all<T>(sql: &'t str, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let mut parser = Self {
            tokens: tokenize(sql)?,
            position: 0,
            depth: 0,
        };
        let result = parse(&mut parser)?;
        match parser.peek() {
            None => Ok(result),
            Some(_) => Err(parser.unexpected("the end")),
        }
    }

    fn peek(&self) -> Option<&QueryToken<'t>> {
        self.tokens.get(self.position)
    }

    fn unexpected(&self, expected: &str) -> String {
        match self.peek() {
            None => format!("expected {expected} at the end"),
            Some(QueryToken::Text(_)) => format!("expected {expected}, but found a string"),
            Some(QueryToken::Word(text) | QueryToken::Number(text) | QueryToken::Symbol(text)) => {
                format!("expected {expected}, but found {text}")
            }
        }
    }

    /// Consumes these keywords and symbols, if all of them follow.
    fn take(&mut self, texts: &[&str]) -> bool {
        let is_match = texts.iter().zip(self.position..).all(|(text, index)| {
            let token = self.tokens.get(index);
            matches!(token, Some(QueryToken::Word(it) | QueryToken::Symbol(it)) if it.eq_ignore_ascii_case(text))
        });
        self.position += if is_match { texts.len() } else { 0 };
        is_match
    }

    fn expect(&mut self, text: &str) -> Result<()> {
        match self.take(&[text]) {
            true => Ok(()),
            false => Err(self.unexpected(text)),
        }
    }

    /// Consumes the next token if `convert` accepts it.
    fn next<T>(
        &mut self,
        expected: &str,
        convert: impl Fn(&QueryToken<'t>) -> Option<T>,
    ) -> Result<T> {
        let value = self.peek().and_then(convert);
        let value = value.ok_or_else(|| self.unexpected(expected))?;
        self.position += 1;
        Ok(value)
    }

    fn text(&mut self) -> Result<String> {
        self.next("a string", |token| match token {
            QueryToken::Text(text) => Some(text.clone()),
            _ => None,
        })
    }

    fn word(&mut self) -> Result<String> {
        self.next("a property", |token| match token {
            QueryToken::Word(word) => Some((*word).to_owned()),
            _ => None,
        })
    }

    fn number<T: std::str::FromStr>(&mut self) -> Result<T> {
        let sign = if self.take(&["-"]) { "-" } else { "" };
        self.next("a number", |token| match token {
            QueryToken::Number(digits) => format!("{sign}{digits}").parse().ok(),
            _ => None,
        })
    }

    fn list<T>(&mut self, separator: &str, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(&[separator]) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn disjunction(&mut self) -> Result<DocumentCondition> {
        let conjunction =
            |parser: &mut Self| parser.list("and", Self::term).map(DocumentCondition::All);
        self.list("or", conjunction).map(DocumentCondition::Any)
    }

    fn term(&mut self) -> Result<DocumentCondition> {
        self.depth += 1;
        let term = if self.depth > MAX_DEPTH {
            return Err("it is nested too deeply".to_owned());
        } else if self.take(&["not"]) {
            self.term()?.negate()
        } else if let Some(term) = self.parenthesised()? {
            self.expect(")")?;
            term
        } else {
            self.test()?
        };
        self.depth -= 1;
        Ok(term)
    }

    /// Parses a group or a function call up to its closing parenthesis, if one follows.
    fn parenthesised(&mut self) -> Result<Option<DocumentCondition>> {
        Ok(Some(if self.take(&["("]) {
            self.disjunction()?
        } else if self.take(&["is_defined", "("]) {
            DocumentCondition::IsDefined(self.path()?)
        } else if self.take(&["is_null", "("]) {
            DocumentCondition::IsNull(self.path()?)
        } else if self.take(&["startswith", "("]) {
            let path = self.path()?;
            self.expect(",")?;
            DocumentCondition::StartsWith(path, self.text()?)
        } else {
            return Ok(None);
        }))
    }

    /// Parses an operand and what is required of it.
    fn test(&mut self) -> Result<DocumentCondition> {
        if self.take(&["coalesce", "("]) {
            let path = self.path()?;
            self.expect(",")?;
            let default = self.operand()?;
            self.expect(")")?;
            let (comparison, right) = (self.comparison()?, self.operand()?);
            let by_default = compare(default, comparison, right.clone());
            let by_value = compare(Operand::Property(path.clone()), comparison, right);
            let is_unset = DocumentCondition::is_unset(path);
            return Ok(DocumentCondition::Any(vec![
                DocumentCondition::All(vec![is_unset.clone(), by_default]),
                DocumentCondition::All(vec![is_unset.negate(), by_value]),
            ]));
        }
        let left = self.operand()?;
        if let Ok(comparison) = self.comparison() {
            return Ok(compare(left, comparison, self.operand()?));
        }
        let path = match left {
            Operand::Property(path) => path,
            Operand::Constant(Value::Bool(true)) => return Ok(DocumentCondition::ALWAYS),
            _ => return Err(self.unexpected("a comparison")),
        };
        let is_negated = self.take(&["not"]);
        let condition = if self.take(&["in", "("]) {
            let values = self.list(",", Self::operand)?.into_iter();
            self.expect(")")?;
            let equals = |value| {
                compare(
                    Operand::Property(path.clone()),
                    ComparisonOperator::EQUAL,
                    value,
                )
            };
            DocumentCondition::Any(values.map(equals).collect())
        } else if self.take(&["like"]) {
            let pattern = self.text()?;
            let prefix = pattern.strip_suffix('%');
            let prefix = prefix.filter(|prefix| !prefix.contains(['%', '_', '[']));
            let prefix = prefix.ok_or("LIKE supports only patterns such as 'text%'")?;
            DocumentCondition::StartsWith(path, prefix.to_owned())
        } else if is_negated {
            return Err(self.unexpected("IN or LIKE"));
        } else if self.take(&["is", "null"]) {
            DocumentCondition::is_unset(path)
        } else if self.take(&["is", "not", "null"]) {
            DocumentCondition::is_unset(path).negate()
        } else {
            DocumentCondition::equals(path, json!(true))
        };
        Ok(match is_negated {
            true => condition.negate(),
            false => condition,
        })
    }

    fn comparison(&mut self) -> Result<ComparisonOperator> {
        self.next("a comparison", |token| match token {
            QueryToken::Symbol(symbol) => ComparisonOperator::from_symbol(symbol),
            _ => None,
        })
    }

    fn operand(&mut self) -> Result<Operand> {
        if let Some(clock) = self.clock()? {
            return Ok(Operand::Clock(clock));
        }
        for (word, value) in [
            ("true", json!(true)),
            ("false", json!(false)),
            ("null", Value::Null),
        ] {
            if self.take(&[word]) {
                return Ok(Operand::Constant(value));
            }
        }
        Ok(match self.peek() {
            Some(QueryToken::Text(_)) => Operand::Constant(self.text()?.into()),
            Some(QueryToken::Number(_) | QueryToken::Symbol("-")) => {
                Operand::Constant(Value::Number(self.number()?))
            }
            Some(QueryToken::Word(_)) => Operand::Property(self.path()?),
            _ => return Err(self.unexpected("a property or a value")),
        })
    }

    fn take_now(&mut self) -> bool {
        self.take(&["now", "(", ")"]) || self.take(&["GetCurrentDateTime", "(", ")"])
    }

    /// Parses an expression for the current time, if one follows.
    fn clock(&mut self) -> Result<Option<Clock>> {
        if self.take_now() {
            return Ok(Some(Clock::NOW));
        }
        if self.take(&["DateTimeAdd", "("]) {
            let seconds = match self.text()?.to_ascii_lowercase().as_str() {
                "ss" | "second" => 1,
                "mi" | "minute" => 60,
                "hh" | "hour" => 60 * 60,
                "dd" | "day" => 24 * 60 * 60,
                _ => return Err("DateTimeAdd supports only 'ss', 'mi', 'hh' and 'dd'".to_owned()),
            };
            self.expect(",")?;
            let offset = self.number::<i32>()?.saturating_mul(seconds);
            self.expect(",")?;
            if !self.take_now() {
                return Err(self.unexpected("GetCurrentDateTime()"));
            }
            self.expect(")")?;
            return Ok(Some(Clock::Text { offset }));
        }
        if !self.take(&["GetCurrentTimestamp", "(", ")"]) {
            return Ok(None);
        }
        let factor = match (self.take(&["/"]), self.take(&["*"])) {
            (false, false) => None,
            (is_division, is_product) => Some((is_division, is_product, self.number::<i64>()?)),
        };
        let units_per_second = match factor {
            None => 1000,
            Some((true, false, 1000)) => 1,
            Some((false, true, factor @ (1000 | 1_000_000))) => 1000 * factor,
            _ => return Err("a timestamp can only be converted to s, µs or ns".to_owned()),
        };
        let offset = match self.take(&["+"]) || self.peek() == Some(&QueryToken::Symbol("-")) {
            true => self.number()?,
            false => 0,
        };
        Ok(Some(Clock::Number {
            units_per_second,
            offset,
        }))
    }

    /// Parses `c.a.b`, `c["a"]["b"]`, `a.b` or `a->b`.
    fn path(&mut self) -> Result<PropertyPath> {
        let mut names = vec![self.word()?];
        let has_alias =
            names == ["c"] && matches!(self.peek(), Some(QueryToken::Symbol("." | "[")));
        loop {
            if self.take(&["."]) || self.take(&[PropertyPath::SEPARATOR]) {
                names.push(self.word()?);
            } else if self.take(&["["]) {
                names.push(self.text()?);
                self.expect("]")?;
            } else {
                break;
            }
        }
        if self.peek() == Some(&QueryToken::Symbol("(")) {
            return Err(format!("the function {} is not supported", names.join(".")));
        }
        if names.iter().any(|it| it.contains(PropertyPath::SEPARATOR)) {
            return Err("a property's name cannot contain ->".to_owned());
        }
        let names = names.iter().skip(usize::from(has_alias));
        Ok(PropertyPath::from_names(names.map(String::as_str)))
    }

    fn assignment(&mut self) -> Result<PropertyAssignment> {
        let property = self.path()?;
        if ["id", "_ts", "_rid", "_etag", "_self"].contains(&property.as_str()) {
            return Err(format!("{property} cannot be changed"));
        }
        self.expect("=")?;
        match self.operand()? {
            Operand::Property(name) => Err(format!(
                "only constants and the current time can be assigned, but {name} is a property"
            )),
            operand => Ok(PropertyAssignment { property, operand }),
        }
    }
}

/// Builds a comparison. One with null becomes a function, whose result is never undefined.
fn compare(left: Operand, comparison: ComparisonOperator, right: Operand) -> DocumentCondition {
    match (left, right) {
        (Operand::Property(path), Operand::Constant(Value::Null)) => match comparison {
            ComparisonOperator::EQUAL => DocumentCondition::IsNull(path),
            ComparisonOperator::NOT_EQUAL => DocumentCondition::is_unset(path).negate(),
            _ => DocumentCondition::Any(Vec::new()),
        },
        (left, right) => DocumentCondition::Compare(left, comparison, right),
    }
}
