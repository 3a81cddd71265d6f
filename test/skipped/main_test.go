package main

import (
	"strings"
	"testing"
)

func TestRun_groupsSkippedTestsByTheirLastMessage(t *testing.T) {
	events := `{"Action":"output","Package":"a","Test":"TestOne","Output":"    a_test.go:7: starting\n"}
{"Action":"output","Package":"a","Test":"TestOne","Output":"    a_test.go:9: needs root\n"}
{"Action":"output","Package":"b","Test":"TestOne","Output":"    b_test.go:3: works\n"}
{"Action":"output","Package":"a","Test":"TestOne","Output":"--- SKIP: TestOne (0.00s)\n"}
{"Action":"skip","Package":"a","Test":"TestOne"}
{"Action":"pass","Package":"b","Test":"TestOne"}
{"Action":"output","Package":"b","Test":"TestTwo","Output":"    b_test.go:5: needs root\n"}
{"Action":"skip","Package":"b","Test":"TestTwo"}
{"Action":"skip","Package":"b","Test":"TestThree"}
{"Action":"skip","Package":"without/tests"}
`
	var out strings.Builder
	if err := run(strings.NewReader(events), &out); err != nil {
		t.Fatal(err)
	}
	want := "skipped: needs root (TestOne and 1 more)\nskipped: no reason given (TestThree)\n"
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}
