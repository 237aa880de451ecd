<?xml version="1.0" encoding="UTF-8"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.03">
  <CstmrCdtTrfInitn>
    <GrpHdr>
      <MsgId>M-7</MsgId><CreDtTm>2026-12-28T09:00:00</CreDtTm>
      <NbOfTxs>2</NbOfTxs><CtrlSum>2400</CtrlSum><InitgPty/>
    </GrpHdr>
    <PmtInf>
      <PmtInfId>B-1</PmtInfId><PmtMtd>TRF</PmtMtd><ReqdExctnDt>2027-01-05</ReqdExctnDt>
      <Dbtr><Nm>Asa Trading</Nm></Dbtr>
      <DbtrAcct><Id><Othr><Id>1234567</Id></Othr></Id><Tp><Prtry>1</Prtry></Tp></DbtrAcct>
      <DbtrAgt><FinInstnId><BIC>ASAAJPJT</BIC></FinInstnId></DbtrAgt>
      <CdtTrfTxInf>
        <PmtId><EndToEndId>E-1</EndToEndId></PmtId>
        <Amt><InstdAmt Ccy="JPY">1500</InstdAmt></Amt>
        <CdtrAgt>
          <FinInstnId><ClrSysMmbId><MmbId>0005</MmbId></ClrSysMmbId></FinInstnId>
          <BrnchId><Id>123</Id></BrnchId>
        </CdtrAgt>
        <Cdtr><Nm>山田</Nm></Cdtr>
        <CdtrAcct><Id><Othr><Id>0076543</Id></Othr></Id></CdtrAcct>
        <RmtInf><Ustrd>Invoice</Ustrd><Ustrd>7</Ustrd></RmtInf>
      </CdtTrfTxInf>
      <CdtTrfTxInf>
        <PmtId><EndToEndId>E-2</EndToEndId></PmtId>
        <Amt><InstdAmt Ccy="JPY">900</InstdAmt></Amt>
        <CdtrAcct><Id><IBAN>DE89370400440532013000</IBAN></Id></CdtrAcct>
      </CdtTrfTxInf>
    </PmtInf>
  </CstmrCdtTrfInitn>
</Document>
