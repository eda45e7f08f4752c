import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Random;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.utils.Utils;

/**
 * Writes what java.util.regex makes of patterns and what the Kafka client makes of keys, for
 * tests/project/vectors.rs and tests/it/config/vectors.rs: Vectors FOLDER KEYS SEED. With a seed of 0 what is stored in this folder.
 */
public class Vectors {
    /** Pattern and replacement. */
    static final String[][] PATTERNS = {
        {"(?<routedByValue>.*)", "outbox.event.${routedByValue}"},
        {"(.*)", "x.$1"},
        {"(.*)-(.*)", "$2.$1"},
        {"(?:v[0-9]+_)?(?<name>[a-z]+).*", "t.${name}"},
        {"cla", "x"},
        {"a|ab", "<$0>"},
        {"(a)|(b)", "[$1|$2]"},
        {"(a*)(a*)", "$1-$2"},
        {"(a*?)(a*)", "$1-$2"},
        {"(a*+)b", "$1"},
        {"(?>a+)b", "y"},
        {"(?i)CLAIM", "i"},
        {"(?i)É", "e"},
        {"(?iu)É", "e"},
        {"(?s).*", "dot"},
        {"(?m)^a$", "m"},
        {"\\w+", "w"},
        {"\\W+", "W"},
        {"\\d+", "d"},
        {"\\s+", "s"},
        {"\\S+", "S"},
        {"\\bclaim\\b", "b"},
        {"\\p{L}+", "L"},
        {"\\p{Lu}\\p{Ll}*", "Lu"},
        {"\\p{Alpha}+", "alpha"},
        {"\\p{Upper}\\p{Lower}+", "ul"},
        {"\\p{Punct}+", "punct"},
        {"\\p{IsAlphabetic}+", "isalpha"},
        {"\\p{javaLowerCase}+", "jl"},
        {"[a-z&&[^aeiou]]+", "consonants"},
        {"[a-c[x-z]]+", "union"},
        {"[^a-c]+", "not"},
        {"[\\w.-]+", "set"},
        {"[]a]+", "bracket"},
        {"[a\\]]+", "escaped"},
        {"\\Qa.b\\E", "quoted"},
        {"\\Qa.b", "open"},
        {"(\\w)\\1", "$1"},
        {"(?<x>\\w)\\k<x>", "${x}"},
        {"(?=c).*", "ahead"},
        {"(?!c).*", "nahead"},
        {".*(?<=m)", "behind"},
        {".*(?<!m)", "nbehind"},
        {"\\x41+", "hex"},
        {"\\u0041+", "uni"},
        {"\\x{1F600}", "smile"},
        {"\\0101+", "oct"},
        {"\\t\\n?", "ws"},
        {"\\R", "line"},
        {"\\h+", "h"},
        {"\\v+", "v"},
        {"\\X", "X"},
        {"\\Z", "Z"},
        {"\\z", "z"},
        {"\\A\\w*\\z", "az"},
        {"\\G\\w*", "G"},
        {"a{2}", "2"},
        {"a{2,}", "2+"},
        {"a{0,3}", "0-3"},
        {"a{,3}", "bad"},
        {"(", "bad"},
        {")", "bad"},
        {"[", "bad"},
        {"a**", "bad"},
        {"*a", "bad"},
        {"\\", "bad"},
        {"(?<1a>x)", "bad"},
        {"(?<a>x)(?<a>y)", "bad"},
        {"\\k<none>", "bad"},
        {"(.*)", "$2"},
        {"(.*)", "${none}"},
        {"(.*)", "$"},
        {"(.*)", "a\\"},
        {"(.*)", "a\\$1"},
        {"(.)(.*)", "$11"},
        {"(?x) c l a i m # words", "x"},
        {"(?U)\\w+", "U"},
        {"(?d).*", "d"},
        {".*", "all"},
        {"", "empty"},
        {"^$", "anchors"},
        {"^claim$", "anchored"},
        {"$", "end"},
        {"cl.im", "dot"},
        {"(?:cl|pol).*", "nc"},
        {"((c)(l))aim", "$3$2$1"},
        {"[\\p{L}&&[^\\p{Lu}]]+", "lower"},
        {"[\\d\\-]+", "digits"},
        {"\\cA", "control"},
        {"\\e", "escape"},
        {"\\a", "bell"},
        {"(?-i)claim", "off"},
        {"(?i:CL)aim", "part"},
        {"\\N{DIGIT ONE}", "named"},
        {"\\b{g}", "grapheme"},
    };

    static final String[] INPUTS = {
        "", "claim", "Claim", "CLAIM", "a", "ab", "aab", "aaa", "b", "a-b-c", "nodash", "v12_claim",
        "a.b", "aa", "é", "É", "éa", "1", "12-3", " ", "\t", "\n", "a\n", "a\nb", "\r\n", "\u0085",
        "\u2028", "\u00a0", "A", "AA", "]", "]a", "😀", "e\u0301", "ß", "µ", "_", ".", "!?", "\u0001",
        "\u001b", "\u0007", "bcd", "xyz", "İ", "ſ", "K",
    };

    static String json(String text) {
        if (text == null) {
            return "null";
        }
        StringBuilder out = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            out.append(c < 0x7f && c >= 0x20 && c != '"' && c != '\\' ? "" + c : String.format("\\u%04x", (int) c));
        }
        return out.append('"').toString();
    }

    /** One line of JSON; null where a surrogate stands alone, which no text in UTF-8 has. */
    static String regex(String pattern, String replacement, String input) {
        String matches = "null";
        String replaced = null;
        boolean refused = false;
        try {
            Matcher matcher = Pattern.compile(pattern).matcher(input);
            boolean found = matcher.matches();
            matches = "" + found;
            if (found) {
                try {
                    replaced = matcher.replaceFirst(replacement);
                } catch (RuntimeException error) {
                    refused = true;
                }
            }
        } catch (RuntimeException error) {
            refused = true;
        }
        if (replaced != null && !StandardCharsets.UTF_8.newEncoder().canEncode(replaced)) {
            return null;
        }
        return String.format("{\"pattern\":%s,\"replacement\":%s,\"input\":%s,\"matches\":%s,\"replaced\":%s,\"refused\":%s}",
            json(pattern), json(replacement), json(input), matches, json(replaced), refused);
    }

    static String pick(Random random, String... of) {
        return of[random.nextInt(of.length)];
    }

    /** A pattern of a few parts. */
    static String pattern(Random random, int depth) {
        StringBuilder out = new StringBuilder();
        for (int parts = 1 + random.nextInt(3); parts > 0; parts--) {
            if (depth > 0 && random.nextInt(3) == 0) {
                out.append(pick(random, "(", "(?:", "(?i:", "(?>")).append(pattern(random, depth - 1));
                if (random.nextInt(3) == 0) {
                    out.append('|').append(pattern(random, depth - 1));
                }
                out.append(')');
            } else {
                out.append(pick(random, "a", "b", "c", ".", "\\w", "\\d", "\\s", "[a-c]", "[^b]", "[a-z&&[^c]]", "\\p{L}",
                    "\\p{Lu}", "é", "-", "\\.", "\\S", "[\\w-]", "\\b", "x", "1"));
            }
            out.append(pick(random, "", "", "", "*", "+", "?", "{1,2}", "*?", "++"));
        }
        return out.toString();
    }

    static String input(Random random) {
        StringBuilder out = new StringBuilder();
        for (int parts = random.nextInt(6); parts > 0; parts--) {
            out.append(pick(random, "a", "b", "c", "A", "é", "É", "-", ".", "1", " ", "\n", "x", "😀", "abc"));
        }
        return out.toString();
    }

    public static void main(String[] args) throws Exception {
        Path folder = Path.of(args[0]);
        int keys = Integer.parseInt(args[1]);
        long seed = Long.parseLong(args[2]);
        Random random = new Random(seed);
        List<String> lines = new ArrayList<>();
        for (String[] pattern : PATTERNS) {
            for (String input : INPUTS) {
                lines.add(regex(pattern[0], pattern[1], input));
            }
        }
        for (int count = 0; count < (seed == 0 ? 300 : 3000); count++) {
            lines.add(regex(pattern(random, 2), pick(random, "x", "<$0>", "y$0z"), input(random)));
        }
        lines.removeIf(line -> line == null);
        Files.write(folder.resolve("regex.jsonl"), lines);

        try (PrintWriter out = new PrintWriter(Files.newBufferedWriter(folder.resolve("keys.csv")))) {
            for (int count = 0; count < keys; count++) {
                byte[] key = new byte[count < 40 ? count : random.nextInt(count % 50 == 0 ? 5000 : 40)];
                random.nextBytes(key);
                if (count % 3 == 1) {
                    key = (input(random) + count).getBytes(StandardCharsets.UTF_8);
                }
                int hash = Utils.toPositive(Utils.murmur2(key));
                out.printf("%s,%d,%d%n", Base64.getEncoder().encodeToString(key), hash % 7, hash % 64);
            }
        }
    }
}
