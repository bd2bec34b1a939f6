// Package manual runs the commands on the pages of docs/, as a reader would type them.
//
// Each page is one script. Indented blocks and fenced blocks with the language sh are commands. "etcd" starts a
// member or a proxy in the background, as in a terminal of its own. Before a client command, the script waits until
// all members serve. If the page starts none before that, one runs at localhost:2379 and 10.0.0.1:2379. Addresses are
// replaced by free ones of the loopback, and folders such as /var/lib/etcd by temporary ones. The user types the
// password "secret" whenever a command asks for one, and repeats a change of the members while the cluster or a
// learner is not ready for it.
//
// These blocks are not run: commands on the source, such as "make test", commands that change the machine, such as
// sudo and docker, and transcripts of a terminal, which begin with "$ ".
//
// If the folder setup has a script named after a page, that script runs before the page.
//
// A fenced block with the language text is what the commands before it print. "…" stands for anything; IDs, times
// and sizes may differ. An ID that is printed replaces that of the page in later commands.
//
// A comment before a block changes what is done with it. Readers do not see comments:
//
//	<!-- output -->       the same as the language text
//	<!-- output: part --> a part of the output, or of the logs of the servers that the block has started
//	<!-- output: any order --> the lines may have another order
//	<!-- output: background -->  the output of the last commands in the background
//	<!-- fails -->        the commands must fail
//	<!-- background -->   the commands do not end by themselves. Those of etcdctl need no mark
//	<!-- machines: 3 -->  the commands run on three machines: first as written, then with m1 and 10.0.0.1 swapped
//	                      with m2 and 10.0.0.2, and so on
//	<!-- on: m2 -->       the commands run on m2 instead of m1; each machine has its own /var/lib/etcd
//	<!-- file: NAME -->   the block is the contents of a file
//	<!-- commands -->     the first column of the table has commands
//	<!-- not run: WHY --> the block is not run: it needs something that the test lacks
//
// These comments stand by themselves:
//
//	<!-- run COMMANDS -->  commands that a reader does not see, such as the start of a member. They begin on the
//	                       second line, and may use the functions of prelude.sh. The first line may be
//	                       "run on: m2" or "run machines: 3"
//	<!-- slow -->          the page runs with "make docs-check" only
package manual
