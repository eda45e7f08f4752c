//! Parses expressions, predicates and queries.

use std::cmp::Ordering;

use super::super::value::{DataType, SqlType, Value};
use super::ast::{Expr, Select, Source, Test};
use super::lexer::{Parser, Token};
use super::{Result, fail};

const EQUALS: Test = Test::Compare(Ordering::is_eq);
const COMPARISONS: [(&str, Test); 7] = [
    ("=", EQUALS),
    ("<>", Test::Compare(Ordering::is_ne)),
    ("!=", Test::Compare(Ordering::is_ne)),
    ("<", Test::Compare(Ordering::is_lt)),
    ("<=", Test::Compare(Ordering::is_le)),
    (">", Test::Compare(Ordering::is_gt)),
    (">=", Test::Compare(Ordering::is_ge)),
];

/// Rejects a value where a condition is expected. T-SQL has no boolean values.
fn require_predicate(expr: Expr) -> Result<Expr> {
    match expr {
        Expr::Predicate(..) => Ok(expr),
        _ => fail(4145, "An expression of non-boolean type specified in a context where a condition is expected.".into()),
    }
}

fn negate(predicate: Expr, is_negated: bool) -> Expr {
    match is_negated {
        true => Expr::Predicate(Test::Not, vec![predicate]),
        false => predicate,
    }
}

impl Parser<'_> {
    pub fn predicate(&mut self) -> Result<Expr> {
        require_predicate(self.junction(Test::Or)?)
    }

    pub fn value(&mut self) -> Result<Expr> {
        match self.arithmetic(0)? {
            Expr::Predicate(..) => self.syntax_error(),
            value => Ok(value),
        }
    }

    fn junction(&mut self, test: Test) -> Result<Expr> {
        let is_or = matches!(test, Test::Or);
        let mut operands = Vec::new();
        while operands.is_empty() || self.accept(if is_or { "OR" } else { "AND" }) {
            operands.push(match is_or {
                true => self.junction(Test::And)?,
                false => self.comparison()?,
            });
        }
        if operands.len() == 1 {
            return Ok(operands.remove(0));
        }
        let operands = operands.into_iter().map(require_predicate);
        Ok(Expr::Predicate(test, operands.collect::<Result<_>>()?))
    }

    fn comparison(&mut self) -> Result<Expr> {
        if self.accept("NOT") {
            return Ok(negate(require_predicate(self.comparison()?)?, true));
        }
        if self.accept("EXISTS") {
            return Ok(Expr::Predicate(Test::Exists, vec![self.primary()?]));
        }
        let left = self.arithmetic(0)?;
        if matches!(left, Expr::Predicate(..)) {
            return Ok(left);
        }
        if let Some((_, test)) = COMPARISONS.iter().find(|(symbol, _)| self.accept(symbol)) {
            return Ok(Expr::Predicate(*test, vec![left, self.value()?]));
        }
        if self.accept("IS") {
            let is_negated = self.accept("NOT");
            self.expect("NULL")?;
            return Ok(negate(
                Expr::Predicate(Test::IsNull, vec![left]),
                is_negated,
            ));
        }
        let is_negated = self.accept("NOT");
        let predicate = if self.accept("LIKE") {
            Expr::Predicate(Test::Like, vec![left, self.value()?])
        } else if self.accept("IN") {
            let mut operands = match self.is_at("( SELECT") {
                true => vec![self.primary()?],
                false => self.tuple(Self::value)?,
            };
            operands.insert(0, left);
            Expr::Predicate(Test::In, operands)
        } else if self.accept("BETWEEN") {
            let low = Expr::Predicate(
                Test::Compare(Ordering::is_ge),
                vec![left.clone(), self.value()?],
            );
            self.expect("AND")?;
            let high = Expr::Predicate(Test::Compare(Ordering::is_le), vec![left, self.value()?]);
            Expr::Predicate(Test::And, vec![low, high])
        } else if is_negated {
            return self.syntax_error();
        } else {
            left
        };
        Ok(negate(predicate, is_negated))
    }

    fn arithmetic(&mut self, level: usize) -> Result<Expr> {
        const OPERATORS: [[&str; 3]; 2] = [["+", "-", "&"], ["*", "/", "%"]];
        let Some(operators) = OPERATORS.get(level) else {
            let operand = self.primary()?;
            // All collations compare alike.
            if self.accept("COLLATE") {
                self.name()?;
            }
            return Ok(operand);
        };
        let mut left = self.arithmetic(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.accept(operator)) {
            left = Expr::Call(
                (*operator).to_owned(),
                vec![left, self.arithmetic(level + 1)?],
            );
        }
        Ok(left)
    }

    fn primary(&mut self) -> Result<Expr> {
        if let Some(Token::Literal(value)) = self.peek().cloned() {
            self.position += 1;
            return Ok(Expr::Literal(value));
        }
        if self.is_at("( SELECT") {
            return Ok(Expr::Query(self.in_parentheses(Self::select)?.into()));
        }
        if self.is_at("(") {
            return self.in_parentheses(|parser| parser.junction(Test::Or));
        }
        if self.accept("-") {
            let zero = Expr::Literal(Value::Number(0));
            return Ok(Expr::Call("-".to_owned(), vec![zero, self.primary()?]));
        }
        if self.accept("NULL") {
            return Ok(Expr::Literal(Value::Null));
        }
        if self.accept("CURRENT_TIMESTAMP") {
            return Ok(Expr::Call("GETDATE".to_owned(), Vec::new()));
        }
        if self.accept("CASE") {
            return self.case();
        }
        let name = self.name()?;
        if name.starts_with('@') {
            Ok(Expr::Variable(name))
        } else if self.is_at("(") {
            self.in_parentheses(|parser| parser.call(name.to_uppercase()))
        } else if self.accept(".") {
            Ok(Expr::Column(Some(name), self.name()?))
        } else {
            Ok(Expr::Column(None, name))
        }
    }

    fn case(&mut self) -> Result<Expr> {
        let subject = (!self.is_at("WHEN")).then(|| self.value()).transpose()?;
        let mut operands = Vec::new();
        while self.accept("WHEN") {
            operands.push(match &subject {
                Some(subject) => Expr::Predicate(EQUALS, vec![subject.clone(), self.value()?]),
                None => self.predicate()?,
            });
            self.expect("THEN")?;
            operands.push(self.value()?);
        }
        let otherwise = self.accept("ELSE").then(|| self.value()).transpose()?;
        operands.push(otherwise.unwrap_or(Expr::Literal(Value::Null)));
        self.expect("END")?;
        Ok(Expr::Case(operands))
    }

    /// Parses the arguments of a function.
    fn call(&mut self, name: String) -> Result<Expr> {
        Ok(match name.as_str() {
            "CAST" => {
                let operand = self.value()?;
                self.expect("AS")?;
                Expr::Convert(self.sql_type()?, operand.into(), 0)
            }
            "CONVERT" => {
                let target = self.sql_type()?;
                self.expect(",")?;
                let operand = self.value()?;
                let style = self.accept(",").then(|| self.number()).transpose()?;
                Expr::Convert(target, operand.into(), style.unwrap_or(0))
            }
            "COUNT" | "MIN" | "MAX" => match self.accept("*") {
                true => Expr::Aggregate(name, Expr::Literal(Value::Number(1)).into()),
                false => Expr::Aggregate(name, self.value()?.into()),
            },
            "DATEADD" | "DATEDIFF" | "DATEDIFF_BIG" => {
                let unit = Expr::Literal(Value::Text(self.word()?));
                self.expect(",")?;
                Expr::Call(name, [vec![unit], self.list(Self::value)?].concat())
            }
            _ if self.is_at(")") => Expr::Call(name, Vec::new()),
            _ => Expr::Call(name, self.list(Self::value)?),
        })
    }

    fn number(&mut self) -> Result<i64> {
        match self.primary()? {
            Expr::Literal(Value::Number(number)) => Ok(number),
            _ => self.syntax_error(),
        }
    }

    pub fn sql_type(&mut self) -> Result<SqlType> {
        let Some(mut sql_type) = SqlType::named(&self.name()?.to_lowercase()) else {
            return self.syntax_error();
        };
        if !self.accept("( max )") && self.is_at("(") {
            let arguments = self.tuple(Self::number)?;
            sql_type.length = usize::try_from(arguments[0]).ok();
            if let [_, scale] = arguments[..] {
                sql_type.kind = DataType::Decimal(u8::try_from(scale).unwrap());
            }
        }
        if self.accept("COLLATE") {
            sql_type.collation = Some(self.name()?.leak());
        }
        Ok(sql_type)
    }

    pub fn select(&mut self) -> Result<Select> {
        self.expect("SELECT")?;
        let mut select = Select {
            is_distinct: self.accept("DISTINCT"),
            top: self.top()?,
            ..Select::default()
        };
        if !self.accept("*") {
            select.items = self.list(|parser| {
                let value = parser.value()?;
                let name = match &value {
                    _ if parser.accept("AS") => parser.name()?,
                    Expr::Column(_, name) => name.clone(),
                    _ => String::new(),
                };
                Ok((value, name))
            })?;
        }
        if self.accept("FROM") {
            self.source(&mut select)?;
        }
        select.filter = self.filter()?;
        if self.accept("GROUP BY") {
            select.group_by = self.list(Self::value)?;
        }
        if self.accept("HAVING") {
            select.having = Some(self.predicate()?);
        }
        if self.accept("ORDER BY") {
            select.order_by = self.list(|parser| {
                Ok((
                    parser.value()?,
                    !parser.accept("ASC") && parser.accept("DESC"),
                ))
            })?;
        }
        select.is_for_json = self.accept("FOR JSON PATH");
        Ok(select)
    }

    pub fn top(&mut self) -> Result<Option<Expr>> {
        let top = self.accept("TOP").then(|| self.in_parentheses(Self::value));
        top.transpose()
    }

    pub fn filter(&mut self) -> Result<Option<Expr>> {
        self.accept("WHERE").then(|| self.predicate()).transpose()
    }

    pub fn source(&mut self, select: &mut Select) -> Result<()> {
        if self.accept("( VALUES") {
            let rows = self.list(|parser| parser.tuple(Self::value))?;
            self.expect(") AS")?;
            select.alias = self.name()?;
            select.source = Source::Values(rows, self.tuple(Self::name)?);
        } else if self.is_at("(") {
            select.source = Source::Query(self.in_parentheses(Self::select)?.into());
            self.expect("AS")?;
            select.alias = self.name()?;
        } else {
            let name = self.table_name()?;
            select.alias = if self.accept("AS") {
                self.name()?
            } else {
                name.clone()
            };
            select.source = Source::Table(name);
            if self.accept("WITH") {
                select.hints = self.tuple(Self::word)?;
            }
        }
        Ok(())
    }
}
