// Submits the claims that the arguments name, with the manual's .NET service.
using System.Globalization;
using System.Text.Json;
using Npgsql;

// Npgsql reads the other PG variables itself.
await using var database = NpgsqlDataSource.Create(
    $"Host=localhost;Port={Environment.GetEnvironmentVariable("PGPORT")};Database={Environment.GetEnvironmentVariable("PGDATABASE")}");
var service = new ClaimService(database);
foreach (var id in args)
{
    try
    {
        await service.SubmitAsync(id, 1250.50m, "USD");
    }
    catch (PostgresException error)
    {
        Console.WriteLine($"failed {id}: {error.Message}");
    }
}

// snippet: dotnet
