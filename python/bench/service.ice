module Bench {
    struct Record { long id; string name; double price; bool paid; }
    sequence<Record> Records;
    sequence<byte> Data;

    interface Service {
        long add(long a, long b);
        long slowAdd(long a, long b);
        Records echoRecords(Records value);
        Data echoData(Data value);
    }
}
