// Package outside is the protocol between a fault run and a client in a process of its own, which uses
// another client library. Each line of the program's standard input is a request in JSON, and each line of
// its standard output is a reply. Replies may come in any order. The program ends when its input ends.
// Each of its arguments is a comma-separated list of endpoints. Request.To selects one of these lists.
package outside
