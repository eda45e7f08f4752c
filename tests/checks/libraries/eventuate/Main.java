// An application with Eventuate Tram's producer and consumer. check.py describes its commands and files.

import static java.nio.file.StandardOpenOption.APPEND;

import io.eventuate.tram.messaging.common.Message;
import io.eventuate.tram.messaging.consumer.MessageConsumer;
import io.eventuate.tram.messaging.producer.MessageBuilder;
import io.eventuate.tram.messaging.producer.MessageProducer;
import io.eventuate.tram.spring.jdbckafka.TramJdbcKafkaConfiguration;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.transaction.support.TransactionTemplate;

@SpringBootConfiguration
@EnableAutoConfiguration
@Import(TramJdbcKafkaConfiguration.class)
public class Main {
    public static void main(String[] arguments) throws Exception {
        var context = SpringApplication.run(Main.class);

        if (arguments[0].equals("consume")) {
            context.getBean(MessageConsumer.class).subscribe("shop", Set.of(arguments[1]), message -> record("handled", message));
            Thread.currentThread().join();
        }

        var producer = context.getBean(MessageProducer.class);
        var transactions = context.getBean(TransactionTemplate.class);
        for (String line : Files.readAllLines(Path.of("input"))) {
            String[] fields = line.split("\t", -1);
            MessageBuilder builder = MessageBuilder.withPayload(fields[2]);
            if (!fields[1].isEmpty()) {
                builder.withHeader(Message.PARTITION_ID, fields[1]);
            }

            Message message = builder.build();
            transactions.executeWithoutResult(status -> producer.send(fields[0], message));
            record("written", message);
        }
        context.close();
    }

    private static synchronized void record(String file, Message message) {
        String destination = message.getRequiredHeader(Message.DESTINATION);
        String key = message.getHeader(Message.PARTITION_ID).orElse("");
        String line = String.join("\t", message.getId(), destination, key, message.getPayload());
        try {
            Files.writeString(Path.of(file), line + "\n", APPEND);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
