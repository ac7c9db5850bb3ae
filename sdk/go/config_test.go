package evermind

import (
	"os/user"
	"strings"
	"testing"
)

func TestDefaultOwnerNamesTheUserWithoutVariables(t *testing.T) {
	account, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("USER", "")
	t.Setenv("USERNAME", "")
	if owner := defaultOwner(); !strings.HasPrefix(owner, account.Username+"@") {
		t.Fatalf("got %q", owner)
	}
}
