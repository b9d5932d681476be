// The stand-in for TiDB starts, registers and upgrades like one, but it has no tables; see ../README.md.
package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

var version = "v1.0.0" // the linker can set another

var pd string

// etcd calls the gateway of PD's etcd, which has the state that the servers share. JSON encodes bytes as it expects.
func etcd(verb string, content map[string][]byte) string {
	body, _ := json.Marshal(content)
	answer, err := http.Post("http://"+pd+"/v3/kv/"+verb, "application/json", bytes.NewReader(body))
	if err != nil {
		log.Fatal(err)
	}
	defer answer.Body.Close()
	var found struct{ Kvs []struct{ Value []byte } }
	if json.NewDecoder(answer.Body).Decode(&found) != nil || len(found.Kvs) == 0 {
		return ""
	}
	return string(found.Kvs[0].Value)
}

func get(key string) string { return etcd("range", map[string][]byte{"key": []byte(key)}) }

func put(key, value string) {
	etcd("put", map[string][]byte{"key": []byte(key), "value": []byte(value)})
	log.Printf("%s = %s", key, value)
}

// bootstrap ends the process if the harness has started it at a wrong time.
func bootstrap() {
	if answer, err := http.Get("http://" + pd + "/pd/api/v1/stores"); err != nil || answer.StatusCode != http.StatusOK {
		log.Fatal("no store serves")
	}
	switch release := get("release"); {
	case release == "":
		put("release", "none yet")
		time.Sleep(time.Second)
	case release != version && get("upgrade") != "start":
		log.Fatalf("the system tables are those of another release: %s", release)
	}
	put("release", version)
}

// settings returns the page /config: the keys that it knows, with the values of the file's top table.
func settings(path string) map[string]string {
	known := map[string]string{"lease": "45s", "token-limit": "1000"}
	content, _ := os.ReadFile(path)
	for line := range strings.Lines(string(content)) {
		if key, value, _ := strings.Cut(line, " = "); known[key] != "" {
			known[key] = strings.Trim(value, "\"\n")
		}
	}
	return known
}

func main() {
	given := map[string]*string{}
	for _, name := range strings.Fields("config store path host advertise-address P status socket temp-dir log-slow-query") {
		given[name] = flag.String(name, "", "")
	}
	printsVersion := flag.Bool("V", false, "")
	flag.Parse()
	if *printsVersion {
		fmt.Println("Release Version:", version)
		return
	}
	if *given["store"] != "tikv" {
		log.Fatal("it would use a store of its own")
	}
	pd, _, _ = strings.Cut(*given["path"], ",")
	bootstrap()
	registration := "/topology/tidb/" + *given["advertise-address"] + ":" + *given["P"]
	put(registration+"/info", `{"status_port": `+*given["status"]+`}`)
	put(registration+"/ttl", "1")

	http.HandleFunc("GET /status", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /config", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(settings(*given["config"]))
	})
	http.HandleFunc("POST /upgrade/{event}", func(_ http.ResponseWriter, r *http.Request) {
		put("upgrade", r.PathValue("event"))
	})
	go http.ListenAndServe(":"+*given["status"], nil)
	listener, err := net.Listen("tcp", *given["host"]+":"+*given["P"])
	if err != nil {
		log.Fatal(err)
	}
	go serveSQL(listener)
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
}
