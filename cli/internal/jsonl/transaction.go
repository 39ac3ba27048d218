package jsonl

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// TransactionField is the name of the field that identifies the transaction of a joint record.
const TransactionField = "transaction"

// transactionFormat is that of a transaction's ID and its number of machines. The span is omitted,
// because an import assigns new positions.
const transactionFormat = "%016x/%d"

// TransactionText returns the value of TransactionField.
func TransactionText(t record.Transaction) string {
	return fmt.Sprintf(transactionFormat, t.ID, t.Machines)
}

func transactionField(l *Line, v any) error {
	text, _ := v.(string)
	t := &l.Transaction
	_, err := fmt.Sscanf(text, transactionFormat, &t.ID, &t.Machines)
	if err != nil || t.ID == 0 || t.Machines < 2 || TransactionText(*t) != text {
		return errors.New(`must be an ID and a number of machines, as export prints them, such as "5c1e09b2d47a3f68/2"`)
	}
	return nil
}
