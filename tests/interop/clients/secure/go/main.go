// franz-go or Sarama, as the argument says; ../../../security_clients.py describes the input and the output.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"
)

type testCase struct {
	Name, Bootstrap, Topic, Value, CA, Certificate, Mechanism, User, Password, JWT string
	Count, PauseMs                                                                 int
	IsToken                                                                        bool
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// tlsConfig returns nil for a listener without TLS.
func (c testCase) tlsConfig() *tls.Config {
	if c.CA == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(c.CA)))
	if c.Certificate != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(c.Certificate, c.Certificate))}
	}
	return config
}

// roundTrip sends the records of the case, and returns how many of them come back unchanged.
func (c testCase) roundTrip(send func() error, receive func() (key, value []byte, err error)) (int, error) {
	for range c.Count {
		if err := send(); err != nil {
			return 0, err
		}
		time.Sleep(time.Duration(c.PauseMs) * time.Millisecond)
	}
	values := map[string]int{}
	for seen := 0; seen < c.Count; {
		key, value, err := receive()
		if err != nil {
			return 0, err
		}
		if string(key) == c.Name {
			seen++
			values[string(value)]++
		}
	}
	return values[c.Value], nil
}

func main() {
	var cases []testCase
	if err := json.NewDecoder(os.Stdin).Decode(&cases); err != nil {
		log.Fatal(err)
	}
	run := map[string]func(testCase) (int, error){"franz-go": runFranz, "sarama": runSarama}[os.Args[1]]
	for _, c := range cases {
		if count, err := run(c); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println(count)
		}
	}
}
