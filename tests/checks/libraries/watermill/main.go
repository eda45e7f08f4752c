// An application that publishes for Watermill's forwarder, and subscribes to Kafka. check.py describes its commands
// and files.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	watermillsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/jackc/pgx/v5/stdlib"
)

const keyName = "order"

var logger = watermill.NewStdLogger(false, false)

func main() {
	if os.Args[1] == "consume" {
		consume(os.Args[2])
	} else {
		write()
	}
}

func write() {
	database, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	check(err)
	config := watermillsql.PublisherConfig{SchemaAdapter: watermillsql.DefaultPostgreSQLSchema{}, AutoInitializeSchema: true}
	outbox, err := watermillsql.NewPublisher(watermillsql.BeginnerFromStdSQL(database), config, logger)
	check(err)
	publisher := forwarder.NewPublisher(outbox, forwarder.PublisherConfig{})

	input, err := os.ReadFile("input")
	check(err)
	for line := range strings.Lines(string(input)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		var payload []byte
		if fields[2] != "" {
			payload = []byte(fields[2])
		}
		event := message.NewMessage(watermill.NewUUID(), payload)
		if fields[1] != "" {
			event.Metadata.Set(keyName, fields[1])
		}

		check(publisher.Publish(fields[0], event))
		record("written", fields[0], event)
	}
}

func consume(topic string) {
	client := kafka.DefaultSaramaSubscriberConfig()
	// Kafka 4 no longer speaks the default version.
	client.Version = sarama.V3_6_0_0
	client.Consumer.Offsets.Initial = sarama.OffsetOldest
	subscriber, err := kafka.NewSubscriber(kafka.SubscriberConfig{
		Brokers:               []string{os.Getenv("OUTBOXD_TEST_KAFKA")},
		Unmarshaler:           kafka.DefaultMarshaler{},
		OverwriteSaramaConfig: client,
		ConsumerGroup:         topic,
	}, logger)
	check(err)

	events, err := subscriber.Subscribe(context.Background(), topic)
	check(err)
	for event := range events {
		record("handled", topic, event)
		event.Ack()
	}
}

func record(name, topic string, event *message.Message) {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	check(err)
	_, err = fmt.Fprintf(file, "%s\t%s\t%s\t%s\n", event.UUID, topic, event.Metadata.Get(keyName), event.Payload)
	check(err)
	check(file.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
