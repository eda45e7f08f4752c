"""Microsoft's T-SQL parsers, loaded into a .NET runtime."""

import json
import os
import re
import sysconfig
import tempfile
from collections.abc import Callable
from pathlib import Path

# A parser returns its error messages for a batch.
Parser = Callable[[str], list[str]]


def start_runtime(packages: Path) -> None:
    os.environ["DOTNET_ROOT"] = str(packages / "dotnetcore2/bin")
    os.environ["DOTNET_SYSTEM_GLOBALIZATION_INVARIANT"] = "1"
    import pythonnet

    framework = {"name": "Microsoft.NETCore.App", "version": "3.1.0"}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as config:
        json.dump({"runtimeOptions": {"tfm": "netcoreapp3.1", "framework": framework}}, config)
        config.flush()
        pythonnet.load("coreclr", runtime_config=config.name)


def load() -> dict[str, Parser]:
    """Returns the parsers by name."""
    packages = Path(sysconfig.get_path("purelib"))
    start_runtime(packages)
    import clr

    for name in ("TransactSql.ScriptDom", "SqlParser"):
        clr.AddReference(str(packages / f"mssqlcli/mssqltoolsservice/bin/Microsoft.SqlServer.{name}.dll"))
    from Microsoft.SqlServer.Management.SqlParser import Parser as sql_parser
    from Microsoft.SqlServer.TransactSql import ScriptDom as script_dom
    from System.IO import StringReader

    def with_script_dom(parse: Callable[..., tuple[object, list]]) -> Parser:
        return lambda batch: [error.Message for error in parse(StringReader(batch), None)[1]]

    return {
        "SQL Server 2016": with_script_dom(script_dom.TSql130Parser(True).Parse),
        "SQL Server 2019": with_script_dom(script_dom.TSql150Parser(True).Parse),
        "Azure SQL Database": with_script_dom(script_dom.TSql150Parser(True, script_dom.SqlEngineType.SqlAzure).Parse),
        "SqlParser": lambda batch: [error.Message for error in sql_parser.Parser.Parse(batch).Errors],
    }


def find_errors(parsers: dict[str, Parser], batch: str) -> list[str]:
    """Returns the errors of every parser for a batch, and for the dynamic SQL in its literals."""
    parameters = sorted(set(re.findall(r"@P\d+", batch)))
    declarations = f"DECLARE {', '.join(f'{name} nvarchar(4000)' for name in parameters)};\n" if parameters else ""
    errors = [f"{name}: {message}" for name, parse in parsers.items() for message in parse(declarations + batch)]
    for literal in re.findall(r"(?:EXEC \(|THEN |ELSE )N'((?:SELECT|EXEC|CREATE|GRANT) (?:[^']|'')*)'", batch):
        errors += find_errors(parsers, literal.replace("''", "'"))
    return errors
